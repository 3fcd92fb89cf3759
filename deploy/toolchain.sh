#!/usr/bin/env bash
# Knows which series of Go snipdb is tested with: that of the toolchain in go.mod.
#
#   deploy/toolchain.sh select   prints the toolchain that make must use instead of the installed Go, if any
#   deploy/toolchain.sh check    says if Go has released a later series
set -euo pipefail

# Run .ci/run with a new series before you name it in go.mod, because some faults show only in the tests.
tested=$(sed -n 's/^toolchain //p' "${0%/*}/../go.mod")
readonly tested

# series prints the minor number of a version: 27 for go1.27.5 or go1.27rc1, and 0 for anything else.
series() {
  if [[ $1 =~ go1\.([0-9]+) ]]; then echo "${BASH_REMATCH[1]}"; else echo 0; fi
}

is_untested() { [ "$(series "$1")" -gt "$(series "$tested")" ]; }

# select_toolchain leaves a later patch of the tested series alone, so that its user keeps that Go's security fixes. An
# older Go downloads the toolchain in go.mod by itself, but a later one never goes back unless GOTOOLCHAIN tells it to.
select_toolchain() {
  local installed
  installed=$(GOTOOLCHAIN=local go env GOVERSION 2>/dev/null) || return 0 # deploy/setup.sh reports a missing Go
  if ! is_untested "$installed"; then return; fi
  case $(go env GOTOOLCHAIN) in
    auto | local+auto) echo "$tested" ;;
    local | path) echo "snipdb isn't tested with $installed. If the build fails, set GOTOOLCHAIN=$tested" >&2 ;;
  esac
}

check_for_later_series() {
  local latest
  if ! latest=go$(go list -m -f '{{.Version}}' go@latest); then
    echo "Can't look up the latest Go. Check at https://go.dev/dl/ whether there is a series after that of $tested."
  elif is_untested "$latest"; then
    echo "$latest is out, and snipdb is tested only up to $tested. Test with it, and name it in go.mod."
  fi
}

case ${1:-} in
  select) select_toolchain ;;
  check) check_for_later_series ;;
  *)
    echo "usage: deploy/toolchain.sh select|check" >&2
    exit 2
    ;;
esac
