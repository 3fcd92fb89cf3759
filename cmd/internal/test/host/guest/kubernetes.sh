#!/usr/bin/env bash
# Tests the manifests on Kubernetes, with the commands of KUBERNETES.md: a rolling restart, a recovery, a restore, and
# adding a shard.
. /host/lib.sh
. /host/kubernetes-setup.sh
export PAGE=deploy/manual/reference/KUBERNETES.md

show_logs() {
  journalctl --no-pager -n 20 -u 'kube*' -u coredns
  kubectl get pods,pvc -o wide
  kubectl logs --prefix --tail 30 -l app.kubernetes.io/name=snipdb
}

# in_pod runs snipctl inside the pod snipdb-0, from where it can reach every node.
in_pod() { kubectl exec -i snipdb-0 -- snipctl --token-file /dev/stdin "$@" <k8s/admin/token; }

# adapt copies a manifest, and changes the copy to fit on one small machine and to share one folder for backups.
adapt() {
  kubectl create --dry-run=client --validate=false -o json -f "/host/$1" | jq '
    if .kind == "ConfigMap" then
      .data["snipdb.yaml"] += "backup: {to: \"file:///mnt/backups\"}\n"
    elif .kind == "StatefulSet" then
      .spec.template.spec |= (
        del(.affinity)
        | .containers[0].resources = {requests: {memory: "256Mi"}, limits: {memory: "1Gi"}}
        | .containers[0].volumeMounts += [{name: "backups", mountPath: "/mnt/backups"}]
        | .volumes += [{name: "backups", hostPath: {path: "/srv/backups"}}]
      )
    end' >"$1"
}

pods_form_a_cluster() {
  cp /host/image/usr/bin/* /usr/local/bin/
  ctr -n k8s.io images import /host/*.image.tar
  ctr -n k8s.io images tag "$(ctr -n k8s.io images list -q | grep library/snipdb)" registry.example.com/snipdb:VERSION
  install -d -o 10001 /srv/backups
  install -D -t deploy /host/deploy/kubernetes-offline.sh
  adapt deploy/kubernetes.yaml
  follow 'kubectl port-forward'
  follow 'kubectl exec'
}

service_takes_requests() {
  echo "$(kubectl get service snipdb -o 'jsonpath={.spec.clusterIP}') snipdb" >>/etc/hosts
  export SNIPCTL_CONFIG=/root/k8s/admin/snipctl.yaml SNIPCTL_ENDPOINTS=https://snipdb:8001
  put billing 'Refunds are paid within five days.'
  prints Refunds snipctl search faq refunds --consistency linearizable
}

# write_with_curl PID writes through the Service until that process ends, and prints the status of each write. A write
# without a response has the status 000. Each write has a new connection, because curl would silently repeat one that
# fails on a kept connection.
write_with_curl() {
  while kill -0 "$1" 2>/dev/null; do
    curl -sS --http1.1 --rate 10/s --max-time 30 --cacert k8s/admin/ca.crt --oauth2-bearer "$(<k8s/admin/token)" \
      -H 'Connection: close' -X PUT --json '{"content": "written with curl"}' -o /dev/null -w '%{http_code}\n' \
      'https://snipdb:8001/v1/collections/faq/docs/curl-[1-10]' || true
  done
}

rolling_restart_fails_no_write() {
  local rollout curl start slowest=0 count=0
  kubectl rollout restart statefulset snipdb
  kubectl rollout status statefulset snipdb --timeout 10m &
  rollout=$!
  write_with_curl $rollout >curl-statuses &
  curl=$!
  while kill -0 $rollout 2>/dev/null; do
    count=$((count + 1))
    start=$SECONDS
    put "write-$count" 'written during the restart'
    slowest=$((SECONDS - start > slowest ? SECONDS - start : slowest))
    sleep 1
  done
  wait $rollout
  wait $curl
  echo "curl's writes, by status:"
  sort curl-statuses | uniq -c
  test -s curl-statuses
  awk '!/^20[01]$/ { exit 1 }' curl-statuses
  echo "$count writes; the slowest took $slowest s"
  test "$(snipctl export faq | grep -c 'during the restart')" = $count
  in_pod doctor
}

node_with_a_new_volume_copies_the_data() {
  follow 'kubectl delete pod'
  in_pod wait --nodes 3 --timeout 3m
  in_pod check consistency
}

offline_command_refuses_a_running_node() {
  fails_with 'stop snipdb-0 first' deploy/kubernetes-offline.sh snipdb-0 recover --data-dir /var/lib/snipdb
}

backup_is_restored() {
  put shipping 'Parcels arrive within two days.'
  in_pod backup create
  in_pod backup verify
  follow 'replicas 0'
  fails_with 'not empty' deploy/kubernetes-offline.sh snipdb-0 restore --config /etc/snipdb/snipdb.yaml
  follow 'snipdb-0 restore'
  follow 'replicas 3'
  has shipping Parcels
  in_pod check consistency
}

cluster_is_recovered_from_one_node() {
  put returns 'Returns are free.'
  in_pod check consistency
  follow 'replicas 0'
  follow 'snipdb-0 recover'
  follow 'replicas 3'
  has returns free
  in_pod check consistency
}

second_shard_joins() {
  adapt deploy/kubernetes-shard.yaml
  follow 'kubernetes-shard.yaml'
  kubectl rollout status statefulset snipdb-b --timeout 10m
  in_pod wait --nodes 6 --timeout 3m
  put sizes 'Shoes run small.'
  has billing Refunds
}

check kubernetes_starts
check pods_form_a_cluster
check service_takes_requests
check rolling_restart_fails_no_write
check node_with_a_new_volume_copies_the_data
check offline_command_refuses_a_running_node
check backup_is_restored
check cluster_is_recovered_from_one_node
check second_shard_joins
