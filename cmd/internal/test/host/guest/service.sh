#!/usr/bin/env bash
# Tests the .deb under systemd: an upgrade from the last release, the unit's sandbox, a new installation and a reboot.
. /host/lib.sh

# The unit's sandbox must allow data and backups in all these folders. Each of systemd's stricter sandbox options would
# hide one of them, make it read-only, or replace it with an empty folder.
readonly places=(/home/ana/snipdb /mnt/disk /tmp/snipdb /var/tmp/snipdb /dev/shm/snipdb)
readonly refunds='Refunds are paid within five days.'
export DEBIAN_FRONTEND=noninteractive

show_logs() { journalctl -u snipdb --no-pager -o cat -n 60; }
property() { systemctl show --value -p "$1" snipdb; }
ready() { snipctl wait --quiet --timeout 3m; }

# restart_with LINE... replaces the node's configuration file with these lines, and restarts the node.
restart_with() {
  printf '%s\n' "$@" >/etc/snipdb/snipdb.yaml
  systemctl restart snipdb
  ready
}

finds_by_meaning() {
  snipctl wait --quiet faq --timeout 3m
  prints "$refunds" snipctl search faq 'how do I get my money back?' --limit 1
}

last_release_stores_data() {
  local place
  apt-get install -qq /host/release-*/*.deb
  # The node may write to these folders only as a member of their group, as is usual on a network share.
  groupadd --users snipdb storage
  install -d -g storage -m 2770 "${places[@]}"
  for place in "${places[@]}"; do
    restart_with "data-dir: $place/data"
    put place "$place"
    snipctl backup create --to "file://$place/backups"
  done
  cp -rL /host/models/models--*/snapshots/* /home/ana/model
  restart_with 'data-dir: /var/lib/snipdb' 'model: /home/ana/model'
  put billing "$refunds"
  finds_by_meaning
}

upgrade_restarts_the_node_with_its_settings_and_data() {
  apt-get install -qq -o Dpkg::Options::=--force-confold /host/snipdb_*.deb
  ready
  cmp "/proc/$(property MainPID)/exe" /host/image/usr/bin/snipdb
  finds_by_meaning
}

unit_is_sandboxed() {
  systemd-analyze verify --man=no snipdb.service
  systemd-analyze security --threshold 29 snipdb.service | tail -n 1 # 29 means an exposure score of 2.9
  prints $'Seccomp:\t2' cat "/proc/$(property MainPID)/status"
}

only_root_and_the_group_are_served() {
  useradd ben
  fails_with 'usermod -aG snipdb' runuser -u ben -- snipctl doc get faq billing
  usermod -aG snipdb ben
  prints "$refunds" runuser -u ben -- snipctl doc get faq billing
  userdel ben
}

every_place_still_works() {
  local place
  for place in "${places[@]}"; do
    restart_with "data-dir: $place/data"
    has place "$place"
    put billing "$refunds"
    snipctl backup create --to "file://$place/backups"
    snipctl backup verify --to "file://$place/backups"
  done
}

disk_that_is_mounted_later_gets_the_backup() {
  mount --mkdir -t tmpfs later /mnt/later
  snipctl backup create --to file:///mnt/later
  test -n "$(ls /mnt/later)"
}

killed_node_is_restarted() {
  kill -KILL "$(property MainPID)"
  eventually prints 1 property NRestarts
  ready
  has billing "$refunds"
}

removal_stops_the_node_and_keeps_the_data() {
  apt-get purge -qq snipdb
  fails_with inactive systemctl is-active snipdb
  test -d /var/lib/snipdb/state
}

new_installation_starts_with_the_commands_that_it_prints() {
  rm -r /var/lib/snipdb
  userdel snipdb
  dpkg -i /host/snipdb_*.deb >printed
  fails_with inactive systemctl is-active snipdb
  grep '^  ' printed | bash -ex
  put billing "$refunds"
  systemctl stop snipdb
  prints success property Result
}

prepared_node_downloads_its_model_and_makes_backups() {
  rm -r /var/lib/snipdb
  start_hub 127.0.0.1:8099
  echo HF_ENDPOINT=http://127.0.0.1:8099 >/etc/snipdb/environment
  install -d -o snipdb /mnt/backups
  snipdb prepare prod n1=127.0.0.1 --backup-to file:///mnt/backups --model sentence-transformers/all-MiniLM-L6-v2
  example deploy/manual/CLUSTER.md 'systemctl enable' | (cd prod && bash -ex)
  export SNIPCTL_CONFIG=/root/prod/admin/snipctl.yaml
  ready
  put billing "$refunds"
  finds_by_meaning
  eventually has_a_backup
  snipctl backup verify
  snipctl doctor
}

node_starts_after_root_has_recovered_it() {
  systemctl stop snipdb
  snipdb recover --data-dir /var/lib/snipdb
  systemctl start snipdb
  ready
  has billing "$refunds"
}

node_starts_at_boot_without_the_hub() {
  export SNIPCTL_CONFIG=/root/prod/admin/snipctl.yaml
  ready
  finds_by_meaning
}

if [ "$BOOT" = 1 ]; then
  check last_release_stores_data
  check upgrade_restarts_the_node_with_its_settings_and_data
  check unit_is_sandboxed
  check only_root_and_the_group_are_served
  check every_place_still_works
  check disk_that_is_mounted_later_gets_the_backup
  check reads_a_pdf
  check killed_node_is_restarted
  check removal_stops_the_node_and_keeps_the_data
  check new_installation_starts_with_the_commands_that_it_prints
  check prepared_node_downloads_its_model_and_makes_backups
  check node_starts_after_root_has_recovered_it
  exit 194 # this status makes vm.sh reboot the host and run this script again
fi
check node_starts_at_boot_without_the_hub
