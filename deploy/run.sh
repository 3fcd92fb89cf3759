#!/usr/bin/env bash
# `make run`: starts three nodes on this machine, loads the documentation of a few Go
# packages into them, and runs until Ctrl-C.
#
#   deploy/run.sh [DIR]
#
# The data is kept in DIR (deploy/data), and used again by the next run. Environment:
#
#   BASE_PORT      first of three HTTP ports; Raft uses 1000 less.
#                  Default: 8001, or 8011, 8021, ... if those are in use
#   MODEL          the embedding model, by its name on Hugging Face or as a folder
#   RERANKER       the reranker, in the same way; none for no reranker
#   EMBEDDER=none  run without any model, and download nothing
#   RUN_ONCE=1     exit after the demonstration
#   BIN            directory with snipdb and snipctl (bin)
set -euo pipefail
cd "$(dirname "$0")/.."
unset SNIPCTL_TOKEN SNIPCTL_TOKEN_FILE # new nodes would refuse a token of earlier ones

readonly nodes=(n1 n2 n3)
readonly collection=godoc
# The sample is small enough for two cores to embed it in seconds, so that the user's own texts never wait behind it.
readonly packages=(bufio sort sync net/url encoding/xml)
readonly bin=${BIN:-bin}
base="" # the first HTTP port
pids=()
dir=""
stopping=""
model=""    # the embedding model, if the nodes have one
reranker="" # likewise

say() { printf '\n%s\n' "$*"; }

http_addr() { echo "127.0.0.1:$((base + $1))"; }
raft_addr() { echo "127.0.0.1:$((base - 1000 + $1))"; }

endpoints() {
  local i list=()
  for i in "${!nodes[@]}"; do list+=("http://$(http_addr "$i")"); done
  (IFS=,; echo "${list[*]}")
}

snipctl() { "$bin/snipctl" --endpoints "$(endpoints)" "$@"; }

# stop_nodes stops the nodes with SIGTERM. They run in process groups of their own,
# so that Ctrl-C doesn't reach them directly.
stop_nodes() {
  [ -z "$stopping" ] || return 0
  stopping=yes
  trap '' INT TERM
  if [ "${#pids[@]}" -gt 0 ]; then
    say "Stopping ..."
    local i status
    for i in "${!pids[@]}"; do kill -TERM "${pids[$i]}" 2>/dev/null || true; done
    for i in "${!pids[@]}"; do
      status=0
      wait "${pids[$i]}" || status=$?
      echo "  ${nodes[$i]} (pid ${pids[$i]}) ended with status $status"
    done
  fi
  printf '  The data stays in %s for the next run. To start afresh: rm -r %q\n' "$dir" "$dir"
}

fail() {
  echo "deploy/run.sh: $*" >&2
  local i
  for i in "${!nodes[@]}"; do
    if [ -s "$dir/${nodes[$i]}.log" ]; then
      echo "Last lines of $dir/${nodes[$i]}.log:" >&2
      tail -n 15 "$dir/${nodes[$i]}.log" >&2
    fi
  done
  exit 1
}

refuse() {
  echo "deploy/run.sh: $*" >&2
  exit 1
}

# listener prints one of the six ports at and below the given one on which a program listens. It fails if there is
# none. It connects to nothing.
listener() {
  local i port
  for i in "${!nodes[@]}"; do
    for port in $(($1 + i)) $(($1 - 1000 + i)); do
      if awk -v port="$(printf ':%04X' "$port")" '
        $4 == "0A" && substr($2, length($2) - 4) == port { found = 1 }
        END { exit !found }' < <(cat /proc/net/tcp /proc/net/tcp6 2>/dev/null); then
        echo "$port"
        return
      fi
    done
  done
  return 1
}

# choose_ports sets base. The nodes join whatever node answers at their ports, so nobody else's may be there.
choose_ports() {
  local port
  if [ -n "${BASE_PORT:-}" ]; then
    base=$BASE_PORT
    ! port=$(listener "$base") || refuse "another program listens on port $port. Stop it, or set another BASE_PORT."
    return
  fi
  for base in 8001 8011 8021 8031 8041 8051 8061 8071; do
    if ! port=$(listener "$base"); then return; fi
    echo "Another program listens on port $port, so the nodes get others than in README.md."
  done
  refuse "there are no free ports. Set BASE_PORT to the first of three that are free, also 1000 below."
}

# take_dir makes sure that the folder has no other data than that of earlier runs, and that only this run uses it.
take_dir() {
  mkdir -p "$1"
  dir=$(cd "$1" && pwd)
  if [ -e "$dir/LOCK" ] || { [ -e "$dir/n1" ] && [ ! -e "$dir/n1.log" ]; }; then
    refuse "$dir has the data of nodes that make run didn't create. Give another DIR."
  fi
  exec 9>"$dir/run.lock" # the nodes inherit it
  flock -n 9 || refuse "$dir is in use by another make run, or by nodes that it left running: pgrep -af '$dir'. For a second cluster, give another DIR."
}

# pull_models downloads the models, unless they are in the cache, and sets model and reranker to those that can run.
# Everything else works without them.
pull_models() {
  if [ "${EMBEDDER:-}" = none ]; then return; fi
  model=${MODEL:-sentence-transformers/all-MiniLM-L6-v2}
  reranker=${RERANKER:-cross-encoder/ms-marco-MiniLM-L6-v2}
  echo "  embedding model $model"
  if ! "$bin/snipdb" pull "$model" >/dev/null; then
    echo "  The embedding model is not available. Searches match words only, not meaning."
    model=""
  fi
  if [ "$reranker" = none ]; then
    reranker=""
    return
  fi
  echo "  reranker $reranker"
  if ! "$bin/snipdb" pull "$reranker" >/dev/null; then
    echo "  The reranker is not available. Searches work without it."
    reranker=""
  fi
}

# import_godoc imports the sample.
import_godoc() {
  local source package
  source=$(go env GOROOT)/src
  # It exists if an earlier import was interrupted.
  snipctl collection get "$collection" >/dev/null 2>&1 ||
    snipctl collection create "$collection" --analyzer english >/dev/null || return
  if [ -n "$model" ]; then
    snipctl collection update "$collection" --embedder local >/dev/null || return
  fi
  for package in "${packages[@]}"; do
    snipctl import "$collection" --quiet --godoc "$source/$package" >/dev/null || return
  done
}

# use_model lets the model embed the collections of an earlier run. Vectors of another model are replaced. As for
# the nodes, the publisher doesn't count: Xenova/all-MiniLM-L6-v2 is a conversion of the default model.
use_model() {
  local name embedder previous
  previous=$(cat "$dir/model" 2>/dev/null) || true
  for name in $(snipctl collection list | awk 'NR > 1 { print $1 }'); do
    embedder=$(snipctl collection get "$name" | awk '$1 == "embedder" { print $2 }')
    if [ "$name" != "$collection" ] && [ "$embedder" != local ]; then
      continue
    elif [ "$(basename "$previous")" = "$(basename "$model")" ]; then
      snipctl collection update "$name" --embedder local >/dev/null || return
    else
      snipctl collection reembed "$name" --embedder local >/dev/null || return
    fi
  done
  echo "$model" >"$dir/model"
}

# ask searches by words and meaning.
ask() {
  local query='read a file line by line'
  say "Searching by meaning${reranker:+, with --rerank}: $query"
  snipctl search "$collection" "$query" ${reranker:+--rerank} --group-by document --limit 5 2>/dev/null ||
    fail "the search failed"
}

# start_node starts the node with the given number, in a process group of its own.
start_node() {
  local i=$1
  set -m
  "$bin/snipdb" serve --node-id "${nodes[$i]}" --data-dir "$dir/${nodes[$i]}" \
    --http-addr "$(http_addr "$i")" --raft-addr "$(raft_addr "$i")" \
    --bootstrap-expect "${#nodes[@]}" --join "$(endpoints)" \
    ${model:+--model "$model"} ${reranker:+--reranker "$reranker"} \
    >>"$dir/${nodes[$i]}.log" 2>&1 &
  pids[i]=$!
  set +m
  echo "  ${nodes[$i]}  pid $!  API http://$(http_addr "$i")  Raft $(raft_addr "$i")  log $dir/${nodes[$i]}.log"
}

# keep_running restarts nodes that exit, as a service manager would.
keep_running() {
  local i
  while true; do
    for i in "${!pids[@]}"; do
      if ! kill -0 "${pids[$i]}" 2>/dev/null; then
        say "${nodes[$i]} (pid ${pids[$i]}) has exited. Restarting it in 20 seconds."
        sleep 20
        start_node "$i"
      fi
    done
    sleep 1
  done
}

# check_nodes fails if a node has exited, for example because its port is taken.
check_nodes() {
  local i
  for i in "${!pids[@]}"; do
    kill -0 "${pids[$i]}" 2>/dev/null || fail "${nodes[$i]} has exited"
  done
}

# read_back reads a document from one node. It uses snipctl because curl may not be
# installed.
read_back() {
  local node=$1 addr=$2 id=$3 level=$4
  printf '  %s  %-12s  ' "$node" "$level"
  "$bin/snipctl" --endpoints "http://$addr" --timeout 10s doc get "$collection" "$id" --consistency "$level" --text |
    awk 'NR == 1 { print substr($0, 1, 60) "..." } END { exit NR == 0 }' ||
    fail "$node did not return $id"
}

# search runs a search on one node and shows the command.
search() {
  local addr=$1
  shift
  local word
  printf '\n  snipctl --endpoints http://%s search %s' "$addr" "$collection"
  for word in "$@"; do
    case $word in
      --*) printf ' %s' "$word" ;;
      *) printf " '%s'" "$word" ;;
    esac
  done
  echo
  "$bin/snipctl" --endpoints "http://$addr" --timeout 10s search "$collection" "$@" --limit 3 || fail "the search on http://$addr failed"
}

examples() {
  local leader=$1 follower=$2
  cat <<TEXT

Look at it in a browser: http://$leader/

Try this in another terminal, or follow deploy/manual/QUICKSTART.md:

  export SNIPCTL_ENDPOINTS=$(endpoints)
  $bin/snipctl status
  $bin/snipctl doc get $collection bufio

  # write through a follower, read from the leader
  curl -X PUT http://$follower/v1/collections/notes/docs/hello -H 'Content-Type: application/json' \\
    -d '{"title":"Hello","content":["first snippet","second snippet"]}'
  curl http://$leader/v1/collections/notes/docs/hello

  curl -X POST http://$follower/v1/collections/$collection/search -H 'Content-Type: application/json' \\
    -d '{"text":"parse a url","limit":3}'
TEXT
}

# demonstrate reads and searches on each node.
demonstrate() {
  local i
  say "Reading from each node:"
  # The linearizable read waits until the node is up to date, so the local one finds
  # the data, too.
  for i in "${!nodes[@]}"; do
    read_back "${nodes[$i]}" "$(http_addr "$i")" bufio linearizable
    read_back "${nodes[$i]}" "$(http_addr "$i")" sort local
  done

  say "Searching on each node: words, a required phrase, a prefix with a filter:"
  search "$(http_addr 0)" 'wait for goroutines to finish'
  search "$(http_addr 1)" '+"safe for concurrent use" reader'
  search "$(http_addr 2)" 'marshal* struct tag' --filter '{"name":"xml"}'
}

# has_samples fails if the user has deleted the documents that demonstrate reads.
has_samples() {
  snipctl doc get "$collection" bufio >/dev/null 2>&1 && snipctl doc get "$collection" sort >/dev/null 2>&1
}

# load_and_show imports the sample data unless an earlier run has, and shows the cluster at work.
load_and_show() {
  if [ -e "$dir/imported" ]; then
    say "The data of an earlier run is there already."
    if [ -n "$model" ]; then use_model || fail "could not set the embedder"; fi
    if has_samples; then demonstrate; fi
  else
    say "Importing the documentation of a few Go packages: one document per package"
    import_godoc || fail "the import failed"
    touch "$dir/imported"
    echo "$model" >"$dir/model"
    if [ -n "$model" ]; then
      say "Waiting for the model to embed the sample"
      snipctl wait "$collection" --timeout 10m >/dev/null || fail "the sample was not embedded"
    fi
    demonstrate
    if [ -n "$model" ]; then ask; fi
  fi
  say "Status:"
  snipctl status
}

main() {
  local port waited
  choose_ports
  take_dir "${1:-deploy/data}"
  trap stop_nodes EXIT
  trap 'exit 0' INT
  trap 'exit 143' TERM

  say "Starting three nodes in $dir"
  pull_models
  ! port=$(listener "$base") || refuse "another program has taken port $port meanwhile. Start again."
  local i
  for i in "${!nodes[@]}"; do start_node "$i"; done
  if waited=$(snipctl wait --timeout 60s 2>&1); then
    echo "$waited"
    check_nodes
    load_and_show
  elif [[ $waited == *"needs a token"* ]]; then
    check_nodes
    say "The nodes run with the data of an earlier run. They need a token, as before."
  else
    echo "$waited" >&2
    check_nodes
    fail "the nodes were not ready within a minute"
  fi
  examples "$(http_addr 0)" "$(http_addr 1)"

  if [ -n "${RUN_ONCE:-}" ]; then return; fi
  say "Ctrl-C stops the three nodes."
  keep_running
}

main "$@"
