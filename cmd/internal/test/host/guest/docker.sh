#!/usr/bin/env bash
# Tests the image of `make package` under Docker. Then tests Compose with the quick start, a PDF file, backups and a
# restore.
. /host/lib.sh

export PATH=/root/bin:$PATH COMPOSE_FILE=deploy/compose.yaml
export GO_IMAGE=localhost/debian DEBIAN_IMAGE=localhost/debian HF_ENDPOINT=http://172.17.0.1:8099
readonly parcels='Parcels arrive within two days.'

show_logs() { docker ps -aq | xargs -r -n 1 docker logs --tail 30; }

# tour TEXT INTERPRETER... runs the example in QUICKSTART.md that contains TEXT. The output must contain the text that
# the example names in its comment # finds "...".
tour() {
  local code want
  code=$(example deploy/manual/QUICKSTART.md "$1")
  want=$(grep -oP '# finds "\K[^"]+' <<<"$code")
  prints "$want" "${@:2}" "$code"
}

container_starts_as_the_manual_says() {
  install -D /host/image/usr/bin/snipctl bin/snipctl
  docker load -i /host/*.image.tar
  docker tag "$(docker images -q snipdb)" snipdb:VERSION
  follow 'docker run -d'
  put shipping "$parcels"
  fails_with 'BASE=poppler' upload /host/crane.pdf
  docker stop snipdb
  test "$(docker wait snipdb)" = 0
  docker rm snipdb
}

small_read_only_container_is_healthy() {
  docker run -d --name snipdb --memory 512m --read-only --cap-drop ALL \
    -p 127.0.0.1:8001:8001 -v snipdb:/var/lib/snipdb snipdb:VERSION \
    serve --node-id n1 --http-addr 0.0.0.0:8001 --http-advertise http://127.0.0.1:8001 --insecure
  snipctl wait --timeout 2m
  has shipping "$parcels"
  upload /host/README.md
  docker exec snipdb snipctl doctor
  docker rm -f snipdb
}

folder_of_another_user_is_refused_with_advice() {
  mkdir -p /srv/data
  fails_with 'chown -R 10001' docker run --rm -v /srv/data:/var/lib/snipdb snipdb:VERSION
}

# The Dockerfile runs unchanged, but compiles nothing: its context already has what `make image-files` would make.
compose_builds_and_starts() {
  docker import /host/base-image/debian.tar localhost/debian
  install -D -t deploy /host/deploy/{Dockerfile,compose.yaml}
  install /dev/null deploy/setup.sh
  touch go.mod go.sum
  cp -a /host/image bin/
  start_hub 172.17.0.1:8099
  follow 'up --wait'
  export SNIPCTL_ENDPOINTS=http://127.0.0.1:8001,http://127.0.0.1:8002,http://127.0.0.1:8003
  prints '<title>' curl -fsSL -H 'Accept: text/html' http://127.0.0.1:8001/
}

dockerfile_exports_the_programs() {
  docker build --quiet -f deploy/Dockerfile --build-arg GO_IMAGE --target programs --output /tmp/programs .
  cmp /tmp/programs/snipctl bin/snipctl
}

tour_writes_and_searches() { tour 'curl -X PUT' bash -ec; }

# The example imports RUNBOOK.md. One line stands in for that page, because the emulator is too slow to embed all of it.
tour_searches_a_file() {
  mkdir -p deploy/manual
  echo 'A full volume stops all writes.' >deploy/manual/RUNBOOK.md
  tour 'snipctl import' bash -ec
}

tour_gives_an_agent_a_memory() { PYTHONPATH=/host/python tour 'import snipdb' /host/interpreter/bin/python3 -c; }

tour_kills_the_leader() {
  local leader
  leader=$(snipctl status -o json | jq -er .leader)
  docker compose kill "$leader"
  put shipping "$parcels"
  prints "$parcels" snipctl search faq parcels --limit 1
  docker compose start "$leader"
  snipctl wait --nodes 3 --timeout 3m
}

backups_are_scheduled_and_can_be_copied() {
  eventually has_a_backup
  follow 'docker compose cp'
  eventually snipctl doctor
}

data_and_backups_survive_down() {
  docker compose down
  docker network create other # occupies the nodes' former IP addresses, so that the nodes get new ones
  SNIPDB_MODEL='' docker compose up --wait # the emulator takes minutes to load a model
  has shipping "$parcels"
  snipctl backup verify
}

backup_is_restored() {
  follow 'docker volume rm'
  has shipping "$parcels"
  prints Refunds snipctl search faq 'how do I get my money back?' --limit 1
  snipctl check consistency
}

copy_is_restored_after_all_volumes_are_deleted() {
  docker compose down --volumes
  chown -R 10001 ~/snipdb-backups
  SNIPDB_MODEL='' BACKUP_DIR=~/snipdb-backups follow 'docker volume rm'
  has shipping "$parcels"
  snipctl backup create
}

check container_starts_as_the_manual_says
check small_read_only_container_is_healthy
check folder_of_another_user_is_refused_with_advice
check compose_builds_and_starts
check dockerfile_exports_the_programs
check tour_writes_and_searches
check tour_searches_a_file
check tour_gives_an_agent_a_memory
check tour_kills_the_leader
check reads_a_pdf
check backups_are_scheduled_and_can_be_copied
check data_and_backups_survive_down
check backup_is_restored
check copy_is_restored_after_all_volumes_are_deleted
