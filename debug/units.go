package debug

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// duration writes a time span with two units at most: 480 ms, 8.2 s, 3 m 12 s, 2 d 4 h.
func duration(d time.Duration) string {
	switch {
	case d < time.Millisecond:
		return "0 ms"
	case d < time.Second:
		return fmt.Sprintf("%d ms", d.Milliseconds())
	case d < 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Truncate(100*time.Millisecond).Seconds())
	case d < time.Minute:
		return fmt.Sprintf("%d s", d/time.Second)
	case d < time.Hour:
		return fmt.Sprintf("%d m %d s", d/time.Minute, d%time.Minute/time.Second)
	case d < 24*time.Hour:
		return fmt.Sprintf("%d h %d m", d/time.Hour, d%time.Hour/time.Minute)
	}
	return fmt.Sprintf("%s d %d h", grouped(uint64(d/(24*time.Hour))), d%(24*time.Hour)/time.Hour)
}

// latency is duration with the precision that RPCs need: 240 µs, 1.5 ms.
func latency(d time.Duration) string {
	switch d = d.Round(time.Microsecond); {
	case d < time.Millisecond:
		return fmt.Sprintf("%d µs", d.Microseconds())
	case d < 10*time.Millisecond:
		return fmt.Sprintf("%.1f ms", 1000*d.Seconds())
	}
	return duration(d.Round(time.Millisecond))
}

// grouped writes a number with a comma between thousands.
func grouped[N int | uint64](n N) string {
	digits := strconv.FormatUint(uint64(max(n, 0)), 10)
	for at := len(digits) - 3; at > 0; at -= 3 {
		digits = digits[:at] + "," + digits[at:]
	}
	return digits
}

// rate formats a rate per second, with about three significant digits.
func rate(r float64) string {
	switch {
	case r == 0:
		return "0"
	case r < 0.01:
		return "<0.01"
	case r < 10:
		return strconv.FormatFloat(r, 'f', 2, 64)
	case r < 100:
		return strconv.FormatFloat(r, 'f', 1, 64)
	}
	return grouped(uint64(math.Round(r)))
}

// percent writes a share. It says 0 and 100 % only if that is exact, so that one request
// in a million that timed out can be seen.
func percent(share float64) string {
	switch {
	case share <= 0:
		return "0 %"
	case share >= 1:
		return "100 %"
	case share < 0.001:
		return "<0.1 %"
	case share > 0.999:
		return ">99.9 %"
	}
	return fmt.Sprintf("%.1f %%", 100*share)
}

// share returns part of whole, from 0 to 1.
func share[N int | uint64 | time.Duration](part, whole N) float64 {
	if whole <= 0 {
		return 0
	}
	return min(max(float64(part)/float64(whole), 0), 1)
}

// visible escapes text with characters that cannot be seen or that change how others are shown:
// control characters, terminal sequences, changes of direction, broken UTF-8.
func visible(s string) string {
	if utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return s
	}
	quoted := strconv.Quote(s)
	return quoted[1 : len(quoted)-1]
}
