#!/usr/bin/env bash
# Installs the packages for the checks of this client, once, below the user's cache folder, and links node_modules to
# them. A real node_modules here would count as a part of the Go module, because some packages have Go code.
set -euo pipefail
cd "$(dirname "$0")"

node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)' || {
  echo "Node.js 26 or newer is needed" >&2
  exit 1
}
folder=${XDG_CACHE_HOME:-$HOME/.cache}/snipdb/node-$(sha256sum <package-lock.json | cut -c 1-16)
mkdir -p "$folder"
exec 9>"$folder.lock"
flock 9
if [ ! -e "$folder/installed" ]; then
  cp package.json package-lock.json "$folder/"
  timeout --verbose --foreground 4m npm ci --prefix "$folder" --ignore-scripts --no-audit --no-fund --fetch-timeout 30000 \
    --fetch-retries 1 --fetch-retry-mintimeout 1000
  touch "$folder/installed"
fi
[ -L node_modules ] || rm -rf node_modules
ln -sfn "$folder/node_modules" node_modules
