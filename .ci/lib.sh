# shellcheck shell=bash
# Sourced by every script here. Changes to the repository's root and provides the directory $tmp.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "${BASH_SOURCE[0]}")/.."
export GOTOOLCHAIN=local GOWORK=off
# Half of the time goes into compiling, so every job builds with the same flags and shares the compiled packages.
# -trimpath extends that to temporary directories. The compiler is faster without debugger tables and with fewer garbage
# collections; -toolexec keeps GOGC from the tests.
build_flags="-trimpath -gcflags=all=-dwarf=false '-toolexec=env GOGC=400'"
# .ci/lint vets once, so go test need not in every configuration. The timeout allows for a machine that other jobs keep busy.
export GOFLAGS="${GOFLAGS:-} -vet=off -timeout=30m $build_flags"

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

step() { printf '\n-- %s\n' "$*"; }

die() {
	printf 'FAIL: %s\n' "$*" >&2
	exit 1
}

# find_files NAME lists the files called NAME, outside hidden directories and testdata.
find_files() { find . \( -name '.?*' -o -name testdata \) -prune -o -name "$1" -print | sort; }

# find_modules lists the directory of every module, the root first.
find_modules() { find_files go.mod | xargs -n 1 dirname | sort; }

# find_published lists the modules that users install: the root and those in contrib.
find_published() { find_modules | grep -E '^\.(/contrib/[^/]+)?$'; }

# public_packages lists the directories of the packages that users import.
public_packages() {
	local module
	for module in $(find_published); do
		go -C "$module" list -find -f '{{if and .GoFiles (ne .Name "main")}}{{.Dir}}{{end}}' ./...
	done | xargs -d '\n' realpath --relative-to=. | grep -vE '(^|/)internal(/|$)|^test(/|$)'
}

# tool NAME builds a tool at the version in internal/tools/go.mod and prints its path.
tool() {
	local package
	package=$(go -C internal/tools list tool | grep "/$1\$")
	go -C internal/tools build -o "$tmp/bin/" "$package"
	echo "$tmp/bin/$1"
}

# go_release prints the release of the Go in use, such as 1.26.
go_release() { go env GOVERSION | sed -E 's/.*go([0-9]+\.[0-9]+).*/\1/'; }

# oldest_go prints the GOROOT of the oldest Go release that the published modules support.
oldest_go() { GOTOOLCHAIN=go1.25.4 go env GOROOT; }

# newest_go prints the GOROOT of the newest Go release that the library is tested with.
newest_go() { GOTOOLCHAIN=go1.27.3 go env GOROOT; }

require_history() {
	[ -e .git ] || die "$PWD is not a git clone; the API and install checks need the history"
	[ "$(git rev-parse --is-shallow-repository)" = false ] || die "the clone is shallow; run git fetch --unshallow"
}

apt_install() {
	local sudo=
	[ "$(id -u)" = 0 ] || sudo=sudo
	$sudo apt-get update -qq
	$sudo env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@"
}

# pseudo_version COMMIT prints a module version for COMMIT that is valid with or without tags.
pseudo_version() {
	local hash time
	hash=$(git rev-parse "$1")
	time=$(TZ=UTC git log -1 --no-show-signature --date=format-local:%Y%m%d%H%M%S --format=%cd "$1")
	echo "v0.0.0-$time-${hash:0:12}"
}
