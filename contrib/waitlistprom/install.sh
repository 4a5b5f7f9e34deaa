#!/bin/sh
# Installs promtool, which checks the alert rules, if it is missing. Without it those tests are skipped, unless CI=true.
set -eu
if command -v promtool >/dev/null; then exit; fi
if ! command -v apt-get >/dev/null; then
	echo "waitlistprom: promtool is missing, and there is no apt-get; install it from a Prometheus release" >&2
	exit 1
fi
sudo=
[ "$(id -u)" = 0 ] || sudo=sudo
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
cd "$tmp"

# Debian 12 has promtool only in the server's package. Installing that would start a service, so unpack it instead.
$sudo apt-get update -qq
apt-get download -qq promtool 2>/dev/null || apt-get download -qq prometheus
dpkg-deb -x ./*.deb .
$sudo install usr/bin/promtool /usr/local/bin/
promtool --version
