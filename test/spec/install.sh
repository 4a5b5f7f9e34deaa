#!/usr/bin/env bash
# Installs what the specifications are checked with, where it is missing.
set -euo pipefail
missing=()
command -v spin >/dev/null || missing+=(spin)
command -v gcc >/dev/null || missing+=(gcc libc6-dev)
command -v tcc >/dev/null || missing+=(tcc)
if [ "${#missing[@]}" -eq 0 ]; then
	echo "specifications: spin, gcc and tcc are installed"
	exit
fi
sudo=
[ "$(id -u)" = 0 ] || sudo=sudo
echo "specifications: installing ${missing[*]}"
$sudo apt-get update -qq
$sudo env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}"
