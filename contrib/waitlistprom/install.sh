#!/bin/sh
# Installs promtool and Alertmanager if they are missing. Without them, the tests of alerts.yml and
# alertmanager.yml are skipped, unless CI=true.
set -eu
has() { command -v "$1" >/dev/null; }
if has promtool && has alertmanager; then exit; fi
if ! has apt-get; then
	echo "waitlistprom: there is no apt-get; install promtool and alertmanager from their releases" >&2
	exit 1
fi
sudo=
[ "$(id -u)" = 0 ] || sudo=sudo
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
cd "$tmp"

# unpack extracts a package into the current directory. Installing it would start a service.
unpack() { apt-get download -qq "$1" && dpkg-deb -x "$1"_*.deb .; }

$sudo apt-get update -qq
if ! has promtool; then
	unpack promtool 2>/dev/null || unpack prometheus # Debian 12 has it only in the server's package
	$sudo install usr/bin/promtool /usr/local/bin/
fi
if ! has alertmanager; then
	unpack prometheus-alertmanager
	templates=usr/share/prometheus/alertmanager # Debian's build does not start without them
	[ ! -d "$templates" ] || $sudo install -D -m 644 -t "/$templates" "$templates"/*.tmpl
	$sudo install usr/bin/prometheus-alertmanager /usr/local/bin/alertmanager
fi
promtool --version
alertmanager --version
