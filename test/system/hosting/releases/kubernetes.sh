#!/bin/sh
# Runs a single-node Kubernetes cluster inside `machine.sh`: kubernetes.sh FOLDER. Its logs and `admin.conf` for kubectl are in FOLDER.
set -eu
cd "$1"
mkdir -p pki logs cni
openssl genrsa -out pki/accounts.key 2048 2>/dev/null
printf 'admin,admin,1,system:masters\nnode,system:node:one,2,system:nodes\n' > tokens
for user in admin node; do
  cat > $user.conf <<END
apiVersion: v1
kind: Config
clusters: [{ name: here, cluster: { server: "https://10.9.0.1:6443", certificate-authority: "$1/pki/apiserver.crt" } }]
users: [{ name: here, user: { token: $user } }]
contexts: [{ name: here, context: { cluster: here, user: here } }]
current-context: here
END
done
cat > audit.yaml <<END
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules: [{ level: Metadata, users: ["system:serviceaccount:default:shoal"] }, { level: None }]
END
cat > containerd.toml <<END
version = 2
root = "$1/containerd"
state = "/run/containerd"
[grpc]
address = "/run/containerd/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "registry.example/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
conf_dir = "$1/cni"
END
cat > cni/pods.conflist <<END
{ "cniVersion": "0.4.0", "name": "pods", "plugins": [{
  "type": "bridge", "bridge": "pods0", "isGateway": true, "hairpinMode": true,
  "ipam": { "type": "host-local", "dataDir": "/run/ipam", "ranges": [[{ "subnet": "10.10.0.0/24" }]], "routes": [{ "dst": "0.0.0.0/0" }] }
}] }
END
cat > Corefile <<END
. {
  bind 10.9.0.1
  hosts {
    10.9.0.1 registry.example registry.example.org
    fallthrough
  }
  kubernetes cluster.local {
    kubeconfig $1/admin.conf here
  }
}
END
cat > kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
clusterDNS: [10.9.0.1]
clusterDomain: cluster.local
cgroupDriver: cgroupfs
failCgroupV1: false
failSwapOn: false
oomScoreAdj: 0
evictionHard: { memory.available: 100Mi, nodefs.available: 1%, imagefs.available: 1% }
imageGCHighThresholdPercent: 100
resolvConf: $1/resolv.conf
podLogsDir: $1/pods
END
run() {
  log=logs/$1
  "$@" >"$log" 2>&1 &
}
run etcd --data-dir etcd --unsafe-no-fsync
run containerd --config containerd.toml
run kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 10.9.0.1 --advertise-address 10.9.0.1 --cert-dir pki \
  --service-cluster-ip-range 10.96.0.0/16 --service-account-issuer https://kubernetes.default.svc --allow-privileged \
  --service-account-key-file pki/accounts.key --service-account-signing-key-file pki/accounts.key --token-auth-file tokens \
  --authorization-mode Node,RBAC --enable-admission-plugins NodeRestriction --audit-policy-file audit.yaml --audit-log-path audit.log
until kubectl --kubeconfig admin.conf get --raw /readyz >/dev/null 2>&1; do sleep 0.2; done
run kube-controller-manager --kubeconfig admin.conf --leader-elect=false --service-account-private-key-file pki/accounts.key \
  --root-ca-file pki/apiserver.crt
run kube-scheduler --kubeconfig admin.conf --leader-elect=false
run kube-proxy --kubeconfig admin.conf --hostname-override one --proxy-mode iptables --conntrack-max-per-core 0 \
  --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
run coredns -conf Corefile
run kubelet --kubeconfig node.conf --config kubelet.yaml --hostname-override one --node-ip 10.9.0.1 --root-dir "$1/kubelet" \
  --cert-dir pki/kubelet
wait
