package kafka

import (
	"bytes"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// kcat runs Debian's client, which stands on librdkafka and takes some things more strictly than franz-go.
func (w *testEnv) kcat(stdin string, args ...string) string {
	w.t.Helper()
	var out, complaints bytes.Buffer
	cmd := exec.CommandContext(w.ctx, "kcat", append([]string{"-b", strings.Join(w.Seeds(), ",")}, args...)...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &out, &complaints
	require.NoError(w.t, cmd.Run(), "%s\n(examples/install.sh installs kcat)", &complaints)
	require.Empty(w.t, complaints.String())
	return out.String()
}

func TestKcat_ReadsAnEmptyPartitionToItsEnd(t *testing.T) {
	w := newTestEnv(t, never)
	w.topic("orders", 2, led1)
	require.Empty(t, w.kcat("", "-C", "-q", "-e", "-t", "orders", "-X", "fetch.wait.max.ms=10"))
}

func TestKcat_ProducesAndConsumes(t *testing.T) {
	w := newTestEnv(t, never)
	w.topic("orders", 2, led1, led2)
	w.kcat("a\nb\nc\n", "-P", "-t", "orders", "-p", "0", "-X", "acks=all", "-X", "enable.idempotence=true")
	w.kcat("d\n", "-P", "-t", "orders", "-p", "1", "-z", "zstd")
	require.Equal(t, "a\nb\nc\n", w.kcat("", "-C", "-q", "-e", "-t", "orders", "-p", "0", "-o", "beginning"))
	require.Equal(t, "d\n", w.kcat("", "-C", "-q", "-e", "-t", "orders", "-p", "1", "-o", "beginning"))
}

func TestKcat_MakesATopicByAskingForIt(t *testing.T) {
	w := newTestEnv(t, never)
	w.kcat("a\n", "-P", "-t", "new")
	require.Equal(t, "a\n", w.kcat("", "-C", "-q", "-e", "-t", "new"))
	require.Equal(t, []string{"new"}, w.topicNames())
}
