#!/bin/sh
# After an installation or upgrade. dpkg calls it with "configure" and the old version, or with
# "abort-..."; rpm with the number of versions that are installed now.
set -e

getent group snipdb >/dev/null || groupadd --system snipdb
getent passwd snipdb >/dev/null ||
  useradd --system --gid snipdb --home-dir /var/lib/snipdb --no-create-home --shell /usr/sbin/nologin snipdb
install -d -m 750 -o snipdb -g snipdb /var/lib/snipdb

case $1 in
  configure) upgraded=$2 ;;
  1) upgraded="" ;;
  *) upgraded=yes ;;
esac

if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
  if [ -n "$upgraded" ]; then systemctl try-restart snipdb; fi
fi
if [ -z "$upgraded" ]; then
  cat <<TEXT
snipdb is installed, and not started yet. For a cluster, first install the files from "snipdb prepare"
in /etc/snipdb. For a single node that searches by meaning, set "model" in /etc/snipdb/snipdb.yaml. Then:
  systemctl enable --now snipdb
  snipctl wait
TEXT
fi
echo 'Without tokens, the node serves only root and the group snipdb. To add a user: sudo usermod -aG snipdb USER'
