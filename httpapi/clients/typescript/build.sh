#!/usr/bin/env bash
# Compiles src to cjs, for programs that load the package with require(), such as Jest. The result is committed, so that
# the package can be installed from a clone without a build. It also copies gitignore.js to the console, whose files
# must be in its own folder to be embedded. With --check, this only tells whether both are up to date.
set -euo pipefail
cd "$(dirname "$0")"

out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT
node_modules/.bin/tsc --ignoreConfig --allowJs --noCheck --noResolve --removeComments --module commonjs --target es2026 \
  --outDir "$out" src/*.js
cp src/*.d.ts "$out"
echo '{ "type": "commonjs" }' >"$out/package.json"
if [ "${1:-}" = --check ]; then
  diff -rq "$out" cjs || { echo "cjs is out of date: run npm run build" >&2; exit 1; }
  cmp src/gitignore.js ../../internal/console/gitignore.js || { echo "the copy differs: run npm run build" >&2; exit 1; }
else
  cp src/gitignore.js ../../internal/console/
  rm -rf cjs
  mkdir cjs
  cp "$out"/* cjs
fi
