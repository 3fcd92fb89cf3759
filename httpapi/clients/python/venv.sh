#!/usr/bin/env bash
# Prints the path of a Python that has the packages of some requirements files:
#
#   venv.sh requirements-dev.txt ...
#
# They are installed once, below the user's cache folder. Without Python 3.15 or the registry it fails, and says why.
# A registry that is too slow is none. For packages that have no build for 3.15, PYTHON may name an older Python.
set -euo pipefail

python=${PYTHON:-python3}
version=$("$python" -c 'import sys; print("%d.%d" % sys.version_info[:2]); sys.exit(sys.version_info < (3, 15))') ||
  [[ $version && $python != python3 ]] || {
  echo "Python 3.15 or newer is needed, $python is ${version:-missing}" >&2
  exit 1
}
folder=${XDG_CACHE_HOME:-$HOME/.cache}/snipdb/python-$version-$(cat "$@" | sha256sum | cut -c 1-16)
mkdir -p "${folder%/*}"
exec 9>"$folder.lock"
flock 9
if [ ! -e "$folder/installed" ] || [ ! -x "$folder/bin/python" ]; then # Python may have moved
  rm -rf "$folder"
  {
    "$python" -m venv "$folder"
    timeout --verbose --foreground 4m "$folder/bin/pip" install --quiet --disable-pip-version-check --retries 1 "${@/#/--requirement=}"
  } >&2
  touch "$folder/installed"
fi
echo "$folder/bin/python"
