#!/usr/bin/env bash
# A released name for `deploy/libraries.sh --arm64`, which runs a command with the cross compiler for arm64.
exec "$(dirname "$0")/../libraries.sh" --arm64 "$@"
