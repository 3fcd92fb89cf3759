#!/usr/bin/env bash
# Knows which versions of Go snipdb is tested with: the series of go.mod, and the series of `newest`.
#
#   deploy/toolchain.sh select   prints the toolchain that make must use instead of the installed Go, if any
#   deploy/toolchain.sh other    prints a toolchain of the tested series that the go command doesn't use
#   deploy/toolchain.sh check    says if Go has released a later series
set -euo pipefail

# Pinned, so that a release of Go never fails the tests of an unrelated change. Run .ci/run with a new series before
# you name it here, because some faults show only in the tests: see cluster/TESTING.md.
readonly newest=go1.27.5

# series prints the minor number of a version: 27 for go1.27.5 or go1.27rc1, and 0 for anything else.
series() {
  if [[ $1 =~ go1\.([0-9]+) ]]; then echo "${BASH_REMATCH[1]}"; else echo 0; fi
}

is_untested() { [ "$(series "$1")" -gt "$(series $newest)" ]; }

# select_toolchain leaves an installed Go of a tested series alone, so that its user keeps that Go's security fixes. An
# older Go downloads the version in go.mod by itself, but a later one never goes back unless GOTOOLCHAIN tells it to.
select_toolchain() {
  local installed
  installed=$(GOTOOLCHAIN=local go env GOVERSION 2>/dev/null) || return 0 # deploy/setup.sh reports a missing Go
  if ! is_untested "$installed"; then return; fi
  case $(go env GOTOOLCHAIN) in
    auto | local+auto) echo $newest ;;
    local | path) echo "snipdb isn't tested with $installed. If the build fails, set GOTOOLCHAIN=$newest" >&2 ;;
  esac
}

other_toolchain() {
  if [ "$(series "$(go env GOVERSION)")" = "$(series $newest)" ]; then
    sed -n 's/^go /go/p' "${0%/*}/../go.mod"
  else
    echo $newest
  fi
}

check_for_later_series() {
  local latest
  if ! latest=go$(go list -m -f '{{.Version}}' go@latest); then
    echo "Can't look up the latest Go. Check at https://go.dev/dl/ whether there is a series after that of $newest."
  elif is_untested "$latest"; then
    echo "$latest is out, and snipdb is tested only up to $newest. Test with it, and name it in deploy/toolchain.sh."
  fi
}

case ${1:-} in
  select) select_toolchain ;;
  other) other_toolchain ;;
  check) check_for_later_series ;;
  *)
    echo "usage: deploy/toolchain.sh select|other|check" >&2
    exit 2
    ;;
esac
