# shellcheck shell=bash
# Turns the test host into a Kubernetes cluster of one machine. Its components run as systemd units, because there is
# no registry for their images. They share one key and one administrator's token.

readonly machine=10.0.0.1 pods=10.244.0.0/24 services=10.96.0.0/24 etc=/etc/kubernetes
export KUBECONFIG=$etc/kubeconfig

daemon() { systemd-run --quiet --unit "$1" -p Restart=always -p RestartSec=5 "$@"; }

start_network() {
  ip link add machine up type dummy
  ip address add "$machine/24" dev machine
  ip route add "$services" dev machine
  sysctl -q net.ipv4.ip_forward=1
  install -D -m 644 /dev/stdin /etc/cni/net.d/pods.conf <<END
{
  "cniVersion": "0.4.0",
  "name": "pods",
  "type": "ptp",
  "ipam": {"type": "host-local", "subnet": "$pods", "routes": [{"dst": "10.0.0.0/8"}]}
}
END
}

start_control_plane() {
  local token
  token=$(openssl rand -hex 16)
  mkdir -p $etc
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=kubernetes \
    -addext "subjectAltName=IP:$machine" -keyout $etc/key -out $etc/certificate
  echo "$token,admin,admin,system:masters" >$etc/tokens
  cat >"$KUBECONFIG" <<END
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://$machine:6443", certificate-authority: $etc/certificate}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: test, context: {cluster: test, user: admin}}]
current-context: test
END
  daemon etcd --data-dir /run/etcd
  daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $machine \
    --service-cluster-ip-range $services --kubelet-preferred-address-types InternalIP \
    --tls-cert-file $etc/certificate --tls-private-key-file $etc/key --token-auth-file $etc/tokens \
    --service-account-issuer "https://$machine:6443" --service-account-key-file $etc/certificate \
    --service-account-signing-key-file $etc/key
  eventually curl -fsS --cacert $etc/certificate --oauth2-bearer "$token" "https://$machine:6443/readyz"
  daemon kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
  daemon kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
}

# import_pause_image makes the image of the container that holds a pod's namespaces.
import_pause_image() (
  cd "$(mktemp -d)" || exit
  tar -C /usr/bin -cf layer.tar busybox
  jq -n --arg layer "sha256:$(sha256sum layer.tar | cut -d ' ' -f 1)" '{
    architecture: "amd64",
    os: "linux",
    config: {Entrypoint: ["/busybox", "sleep", "365d"]},
    rootfs: {type: "layers", diff_ids: [$layer]}
  }' >config.json
  echo '[{"Config": "config.json", "RepoTags": ["localhost/pause:1"], "Layers": ["layer.tar"]}]' >manifest.json
  tar -c manifest.json config.json layer.tar | ctr -n k8s.io images import -
)

start_kubelet() {
  cat >/etc/containerd/config.toml <<'END'
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
cni.bin_dir = "/usr/local/bin"
END
  systemctl start containerd
  import_pause_image
  cat >$etc/kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
tlsCertFile: $etc/certificate
tlsPrivateKeyFile: $etc/key
clusterDNS: [$machine]
clusterDomain: cluster.local
END
  daemon kubelet --kubeconfig "$KUBECONFIG" --config $etc/kubelet.yaml --node-ip $machine
  eventually kubectl wait --for condition=Ready node/testhost
  daemon kube-proxy --kubeconfig "$KUBECONFIG" --cluster-cidr $pods
}

# DNS answers are cached for 30 seconds, as with kubeadm. During that time, the name of a recreated pod may still
# resolve to the old pod's address.
start_dns() {
  cat >$etc/Corefile <<END
. {
  bind $machine
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG test
    ttl 30
  }
  cache 30
}
END
  daemon coredns -conf $etc/Corefile
}

# There is no provisioner, so each new claim takes one of these empty volumes. Like a new disk, they belong to root.
create_volumes() {
  local i
  for i in {1..16}; do
    mkdir -p "/srv/volumes/$i/lost+found"
    cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-$i}
spec:
  capacity: {storage: 20Gi}
  accessModes: [ReadWriteOnce]
  local: {path: /srv/volumes/$i}
  nodeAffinity: {required: {nodeSelectorTerms: [matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]]}}
END
  done | kubectl create -f - >/dev/null
}

kubernetes_starts() {
  cp /host/kubernetes/* /usr/local/bin/
  start_network
  start_control_plane
  start_kubelet
  start_dns
  create_volumes
}
