#!/usr/bin/env bash
# Runs a command of snipdb on the volume of a stopped node on Kubernetes, and prints its output:
#
#   deploy/kubernetes-offline.sh snipdb-0 inspect --data-dir /var/lib/snipdb
#
# It needs kubectl and jq, and works in kubectl's current namespace. The command runs in a pod that is made from the
# node's StatefulSet, so it has the node's image, user, settings, credentials and mounts.
set -euo pipefail

fail() {
  echo "kubernetes-offline.sh: $1" >&2
  exit 1
}

[[ $# -ge 2 && $1 =~ -[0-9]+$ ]] || fail 'usage: kubernetes-offline.sh snipdb-0 inspect|recover|restore [FLAGS]'
readonly node=$1 statefulset=${1%-*} claim=data-$1 pod=$1-offline
shift

exists() {
  local found
  found=$(kubectl get "$1" --ignore-not-found -o name) || exit
  [ -n "$found" ]
}

# claim_manifest prints the claim that the StatefulSet would make for the node.
claim_manifest() {
  jq --arg claim "$claim" '{
    apiVersion: "v1",
    kind: "PersistentVolumeClaim",
    metadata: {name: $claim, labels: .spec.selector.matchLabels},
    spec: .spec.volumeClaimTemplates[0].spec
  }' <<<"$definition"
}

# pod_manifest prints the manifest of a pod like the node's, which runs snipdb with the given arguments. It removes the
# label by which the Services would select the pod. It also removes any sidecars, because they would never exit.
pod_manifest() {
  local args
  args=$(printf '%s\n' "$@" | jq -R . | jq -s .)
  jq --arg node "$node" --arg pod "$pod" --arg claim "$claim" --argjson args "$args" '
    .spec.template + {apiVersion: "v1", kind: "Pod"}
    | .metadata.name = $pod
    | del(.metadata.labels["app.kubernetes.io/name"])
    | .spec.restartPolicy = "Never"
    | .spec.volumes += [{name: "data", persistentVolumeClaim: {claimName: $claim}}]
    | .spec.containers |= map(
        select(.name == "snipdb")
        | .args = $args
        | (.env[] | select(.name == "SNIPDB_NODE_ID")) |= {name, value: $node}
        | del(.startupProbe, .livenessProbe, .readinessProbe)
      )' <<<"$definition"
}

# phase_after waits up to ten minutes for the pod to leave a phase, and prints the next one.
phase_after() {
  local phase deadline=$((SECONDS + 600))
  while ((SECONDS < deadline)); do
    phase=$(kubectl get pod "$pod" -o 'jsonpath={.status.phase}') || exit
    if [ "$phase" != "$1" ]; then
      echo "$phase"
      return
    fi
    sleep 2
  done
  fail "the pod is still $1; see: kubectl describe pod $pod. Delete it before you start the node"
}

hash kubectl jq || fail 'install kubectl and jq first'
definition=$(kubectl get statefulset "$statefulset" -o json)
if exists "pod/$node"; then
  fail "stop $node first, and wait until its pod is gone: kubectl scale statefulset $statefulset --replicas 0"
fi
if exists "pod/$pod"; then
  fail "an earlier command may still run; see: kubectl logs $pod. When it has ended: kubectl delete pod $pod"
fi
if ! exists "pvc/$claim"; then
  [ "$1" = restore ] || fail "$node has no data: there is no volume claim $claim"
  claim_manifest | kubectl create -f - >&2
fi

pod_manifest "$@" | kubectl create -f - >&2
phase_after Pending >/dev/null
kubectl logs --follow "$pod"
result=$(phase_after Running)
kubectl delete pod "$pod" >&2
[ "$result" = Succeeded ] || fail "snipdb $1 has failed"
