#!/usr/bin/env bash
# Installs what the tests of this module need: Chromium, and the font of the picture.
set -euo pipefail
if command -v chromium >/dev/null && fc-list 2>/dev/null | grep -q 'Inter-Regular'; then exit 0; fi
sudo=
if [ "$(id -u)" -ne 0 ]; then sudo=sudo; fi
$sudo apt-get update -qq
DEBIAN_FRONTEND=noninteractive $sudo apt-get install -y -qq --no-install-recommends chromium fonts-inter fontconfig
