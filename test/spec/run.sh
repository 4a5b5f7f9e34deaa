#!/usr/bin/env bash
# Checks the specifications in this folder with SPIN: each one as it stands, which must hold,
# and then with each of its planted faults, which must break the property that is named beside it in
# the specification's comment. Prints one line a check; fails on any surprise.
#
#	run.sh [-j N] [SPEC...]	two checks at a time, all specifications
#	run.sh -t SPEC [FAULT_N]	shows the steps that lead to the failure
#
# Needs spin, gcc, tcc and 1 GB of memory for each check.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT

# Builds the checker of a specification in the current folder. With a property only that
# one is left in it, so that a fault is found by the property that it breaks.
build() { # spec fault property compiler
	cp "$here"/*.pml "$here"/spec.h .
	if [ -n "$3" ]; then
		sed -i -E "/assert\($3 \|\|/! s/assert\([A-Z]+ \|\| /assert(true || /" "$1.pml"
	fi
	# -o3 keeps every line apart, so that lines that are never reached can be told.
	spin -a -o3 ${2:+"-D${2/_/=}"} "$1.pml" >spin.out 2>&1 || { head -3 spin.out; return 1; }
	$4 -w -DSAFETY -DCOLLAPSE -DMEMLIM=2000 -o pan pan.c
}

# Prints the lines of a specification that no run has reached, in no copy of an inline.
unreached() {
	awk '
		function place(text) { match(text, /[a-z]+\.(pml|h):[0-9]+/); return substr(text, RSTART, RLENGTH) }
		FNR == NR && /^(proctype|init)/ { process = /^init/ ? "init" : $2; next }
		FNR == NR && $1 == "state" { at[process, $2] = place($0); next }
		FNR == NR { next }
		/^unreached in/ { process = $NF; next }
		/"-end-"/ { next } # a process may loop forever
		/, state [0-9]+, / {
			match($0, /state [0-9]+/)
			missed[process, substr($0, RSTART + 6, RLENGTH - 6)] = 1
			lines[place($0)] = 1
		}
		END {
			for (s in at) if (!(s in missed)) reached[at[s]] = 1
			for (l in lines) if (!(l in reached)) print l
		}' <(./pan -d) pan.out
}

# check SPEC [FAULT PROPERTY] is one line.
check() {
	local spec=$1 fault=${2:-} property=${3:-} result flags=(-m100000 -w20)
	mkdir "$dir/$spec.$fault"
	cd "$dir/$spec.$fault"
	case $property in
	'' | STUCK) ;;
	*) flags+=(-E) ;; # only the assertions
	esac
	# Most faults are found at once, so compiling takes longer than searching.
	build "$spec" "$fault" "$property" "$([ -n "$fault" ] && echo tcc || echo gcc -O2)"
	./pan "${flags[@]}" >pan.out 2>&1 || true
	if ! grep -q 'errors: ' pan.out || grep -qE 'max search depth too small|reached -DMEMLIM' pan.out; then
		result=INCOMPLETE
	elif grep -q 'errors: 0$' pan.out; then
		result=holds
	elif grep -q '^pan:1: invalid end state' pan.out; then
		result="breaks STUCK"
	else
		result="breaks $(sed -n -E 's/^pan:1: assertion violated \(+([A-Z]+) ?\|\|.*/\1/p' pan.out)"
	fi
	local wanted=holds
	if [ -n "$fault" ]; then wanted="breaks $property"; fi
	if [ "$result" != "$wanted" ]; then
		result="$result, NOT: $wanted"
	elif [ -z "$fault" ] && [ -n "$(unreached)" ]; then
		result="$result, but NEVER REACHED: $(unreached | sort | tr '\n' ' ')"
	fi
	printf '%-9s %-9s %9s states  %s\n' "$spec" "${fault:--}" \
		"$(sed -n -E 's/^ *([0-9e.+]+) states, stored.*/\1/p' pan.out)" "$result"
	rm -rf "$dir/$spec.$fault"
	[[ $result != *[A-Z][A-Z]:* && $result != INCOMPLETE* ]]
}

# The planted faults of a specification and the property that each breaks.
faults() { sed -n -E 's/^ \* +(FAULT_[0-9]+) +([A-Z]+) .*/\1 \2/p' "$here/$1.pml"; }

if [ "${1:-}" = -t ]; then
	cd "$dir"
	build "$2" "${3:-}" "$(faults "$2" | sed -n "s/^${3:-none} //p")" "gcc -O1"
	./pan -m100000 >pan.out 2>&1 || true
	spin -t -p -g ${3:+"-D${3/_/=}"} "$2.pml"
	exit
fi

jobs=2
if [ "${1:-}" = -j ]; then
	jobs=$2
	shift 2
fi
specs=("$@")
if [ ${#specs[@]} -eq 0 ]; then
	mapfile -t specs < <(cd "$here" && basename -s .pml -- *.pml)
fi
# The properties of a specification that no planted fault breaks.
untested() {
	sed -n '/^ \* Properties/,/^ \* Faults/ s/^ \* \{3\}\([A-Z]\+\) .*/\1/p' "$here/$1.pml" |
		grep -vxF -f <(faults "$1" | cut -d ' ' -f 2)
}

export here dir
export -f build unreached check
for spec in "${specs[@]}"; do
	if untested "$spec" | sed "s/$/ of $spec.pml is broken by no planted fault/" | grep . >&2; then exit 1; fi
	echo "$spec"
	faults "$spec" | sed "s/^/$spec /"
done | xargs -r -P "$jobs" -L 1 bash -c 'set -euo pipefail; check "$@"' check || {
	echo "There were surprises."
	exit 1
}
