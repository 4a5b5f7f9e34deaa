#!/usr/bin/env bash
# Installs Chromium if it is missing. To retake docs/page.png, also install its font: Debian's fonts-inter.
set -euo pipefail
if command -v chromium >/dev/null; then exit 0; fi
sudo=
if [ "$(id -u)" -ne 0 ]; then sudo=sudo; fi
$sudo apt-get update -qq
$sudo env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends chromium
