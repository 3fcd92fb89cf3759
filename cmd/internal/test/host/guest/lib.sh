# shellcheck shell=bash
# What the suites have in common. They run inside the test host, and end at the first command that fails.
set -Eeuo pipefail
shopt -s inherit_errexit
if [ "$HOSTNAME" != testhost ]; then
  echo 'This script changes the whole machine. Run it in the test host: make test-host' >&2
  exit 1
fi
trap 'echo "FAILED at ${BASH_SOURCE[0]}:$LINENO: $BASH_COMMAND" >&2' ERR
cd /root

# check runs a function. If it fails, the suite's function show_logs runs.
check() {
  local start=$SECONDS
  trap 'show_logs || true' EXIT
  echo "=== $1"
  "$1"
  echo "--- ok: $1 ($((SECONDS - start)) s)"
  trap - EXIT
}

# prints TEXT COMMAND... requires that the command succeeds, and that its output contains the text.
prints() {
  local output
  if output=$("${@:2}" 2>&1) && [[ $output = *"$1"* ]]; then return; fi
  printf '%s\n' "${*:2}: want success and \"$1\", got:" "$output" >&2
  return 1
}

# fails_with TEXT COMMAND... requires that the command fails, and that its output contains the text.
fails_with() {
  local output
  if ! output=$("${@:2}" 2>&1) && [[ $output = *"$1"* ]]; then return; fi
  printf '%s\n' "${*:2}: want failure and \"$1\", got:" "$output" >&2
  return 1
}

# eventually repeats a command until it succeeds, for up to three minutes.
eventually() {
  local deadline=$((SECONDS + 180))
  while ((SECONDS < deadline)); do
    if "$@" &>/dev/null; then return; fi
    sleep 2
  done
  "$@"
}

# example PAGE TEXT prints the first code block of PAGE that contains TEXT.
example() {
  awk -v text="$2" '
    /^```/ && inside && index(block, text) { printf "%s", block; found = 1; exit }
    /^```/ { inside = !inside; block = ""; next }
    { block = block $0 "\n" }
    END { if (!found) { print FILENAME " has no example with " text >"/dev/stderr"; exit 1 } }
  ' "/host/$1"
}

# follow TEXT runs the commands of the example that contains the text, in $PAGE or else in INSTALL.md.
follow() {
  local commands
  commands=$(example "${PAGE:-deploy/manual/INSTALL.md}" "$1") || return
  bash -exc "$commands"
}

# start_hub ADDRESS serves the embedding model as Hugging Face would.
start_hub() {
  systemd-run --quiet --unit hub /host/hub "$1" /host/models/models--*/snapshots/*
  eventually curl -s "http://$1"
}

# `put ID TEXT` stores a document. `has ID TEXT` fails unless the document exists and contains TEXT.
put() { snipctl doc put faq "$1" <<<"$2" >/dev/null; }
has() { prints "$2" snipctl doc get faq "$1" --consistency linearizable; }

# upload sends a file by the route that the console uses.
upload() {
  curl -sS --fail-with-body "http://127.0.0.1:8001/v1/collections/papers/files?name=${1##*/}" --data-binary "@$1"
}

reads_a_pdf() {
  upload /host/crane.pdf
  prints 'The crane was tested' snipctl doc get papers crane.pdf --consistency linearizable
}

has_a_backup() { snipctl backup list -o json | jq -e '.backups | length > 0'; }
