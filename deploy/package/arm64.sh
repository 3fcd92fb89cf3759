#!/usr/bin/env bash
# An alias for `deploy/libraries.sh --arm64`, which runs a command with the cross compiler for arm64. It stays because
# earlier releases had it.
exec "$(dirname "$0")/../libraries.sh" --arm64 "$@"
