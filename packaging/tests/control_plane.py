"""Starts Kubernetes in the machine: five kubelets in three zones on one bridge, with RBAC and local volumes."""

import json
import os
from pathlib import Path

from machine import BASE, INPUT, SOURCE, build_image, run, succeeds, until

HOST = "10.244.0.1"
HOME = Path("/srv/k8s")
CONFIG = HOME / "config"
# The largest release of the tests has five brokers, and each needs its own machine.
NODES = (1, 2, 3, 4, 5)
VOLUMES_PER_NODE = 12
os.environ["KUBECONFIG"] = str(CONFIG)
# The tags of the images that today's chart and the previous release's use.
NEW, RELEASED = (run(f"sed -n 's/^appVersion: //p' {it}/helm/Chart.yaml") for it in (SOURCE / "packaging", INPUT))


def apply(namespace, *objects):
    run(f"kubectl -n {namespace} apply -f -", json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def service(unit, command):
    program, arguments = command.split(maxsplit=1)
    options = "-p Delegate=yes -p KillMode=process -p Restart=always"
    run(f'systemd-run -q -u {unit} {options} --working-directory {HOME} "$(command -v {program})" {arguments}')


def start_control_plane():
    run(f"""cd {HOME}; ip link add pods type bridge; ip address add {HOST}/24 dev pods; ip link set pods up
        ip route add default dev pods; echo test,admin,1,system:masters >tokens; openssl genrsa -out account.key
        kubectl config set-cluster c --server=https://127.0.0.1:24643 --insecure-skip-tls-verify
        kubectl config set-credentials a --token=test
        kubectl config set-context c --cluster=c --user=a; kubectl config use-context c""")
    etcd = "http://127.0.0.1:24679"
    service(
        "etcd",
        f"etcd --unsafe-no-fsync --listen-client-urls {etcd} --advertise-client-urls {etcd} "
        "--listen-peer-urls http://127.0.0.1:24680",
    )
    # PodTopologyLabels gives pods their zone before Kubernetes 1.35. OpenShift enables the other plugin.
    service(
        "apiserver",
        f"kube-apiserver --etcd-servers {etcd} --secure-port 24643 --advertise-address {HOST} --cert-dir certs "
        "--token-auth-file tokens --authorization-mode RBAC --service-cluster-ip-range 10.96.0.0/24 "
        "--kubelet-preferred-address-types InternalIP --service-account-key-file account.key "
        "--service-account-signing-key-file account.key --service-account-issuer https://kubernetes "
        "--feature-gates PodTopologyLabelsAdmission=true "
        "--enable-admission-plugins PodTopologyLabels,OwnerReferencesPermissionEnforcement",
    )
    until("the API server is ready", lambda: succeeds("kubectl get --raw /readyz"))
    common = f"--kubeconfig {CONFIG} --leader-elect=false --secure-port 0"
    service(
        "controllers",
        f"kube-controller-manager {common} --node-monitor-grace-period 10m --root-ca-file certs/apiserver.crt",
    )
    service("scheduler", f"kube-scheduler {common}")
    service(
        "proxy",
        f"kube-proxy --kubeconfig {CONFIG} --hostname-override n1 --masquerade-all --oom-score-adj 0 "
        "--conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0 "
        "--metrics-bind-address 127.0.0.1:24649 --healthz-bind-address 127.0.0.1:24656",
    )
    # The times are those of kubeadm's default. There is no upstream resolver.
    zone = f"kubernetes cluster.local {{\n kubeconfig {CONFIG} c\n ttl 30\n }}"
    (HOME / "Corefile").write_text(f".:53 {{\n bind {HOST}\n {zone}\n cache 30\n}}\n")
    service("coredns", "coredns -conf Corefile")


def save_images():
    new, released = (f"docker.io/library/jangbu:{tag}" for tag in (NEW, RELEASED))
    build_image(new)
    build_image(released, INPUT / "released")
    pause = f'FROM {BASE}\nCOPY catatonit /pause\nUSER 65535\nENTRYPOINT ["/pause", "-P"]\n'
    run(f"cd {HOME}; mkdir pause; cp /usr/bin/catatonit pause; cat >pause/Containerfile", pause)
    run(f"""cd {HOME}; podman build -q --pull-never --network none -t localhost/pause:1 pause
        podman save -q -m -o images.tar localhost/pause:1 {new} {released}""")


def start_node(node):
    socket = f"/run/containerd{node}.sock"
    (HOME / f"containerd{node}.toml").write_text(f"""version = 2
root = "/var/lib/containerd{node}"
state = "/run/containerd{node}"
grpc.address = "{socket}"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
disable_cgroup = true
disable_apparmor = true
disable_hugetlb_controller = true
restrict_oom_score_adj = true
cni.bin_dir = "/usr/lib/cni"
cni.conf_dir = "{HOME}/cni"
""")
    kubelet = {
        "kind": "KubeletConfiguration",
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "featureGates": {"KubeletInUserNamespace": True},
        "failSwapOn": False,
        "cgroupsPerQOS": False,
        "enforceNodeAllocatable": [],
        "localStorageCapacityIsolation": False,
        "evictionHard": {"nodefs.available": "1%"},
        "imageGCHighThresholdPercent": 100,
        "port": 24650 + node,
        "healthzPort": 0,
        "podLogsDir": f"/var/log/pods{node}",
        "clusterDNS": [HOST],
        "clusterDomain": "cluster.local",
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
    }
    (HOME / f"kubelet{node}.json").write_text(json.dumps(kubelet))
    service(f"containerd{node}", f"containerd -c containerd{node}.toml")
    until("containerd listens", lambda: succeeds(f"ctr -a {socket} version"))
    run(f"ctr -a {socket} -n k8s.io images import {HOME}/images.tar")
    service(
        f"kubelet{node}",
        f"kubelet --config kubelet{node}.json --kubeconfig {CONFIG} --node-ip {HOST} --root-dir /var/lib/kubelet{node} "
        f"--container-runtime-endpoint unix://{socket} --hostname-override n{node} "
        f"--node-labels topology.kubernetes.io/zone=z{(node - 1) % 3 + 1}",
    )


def volume(name, **spec):
    Path(f"/srv/{name}").mkdir()
    spec = {"capacity": {"storage": "20Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": "local", **spec}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}


def local_volume(node, number):
    term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [f"n{node}"]}]}
    name = f"volume-{node}-{number}"
    return volume(name, local={"path": f"/srv/{name}"}, nodeAffinity={"required": {"nodeSelectorTerms": [term]}})


def start():
    (HOME / "cni").mkdir(parents=True)
    addresses = {"type": "host-local", "subnet": "10.244.0.0/24", "rangeStart": "10.244.0.10", "gateway": HOST}
    bridge = {
        "type": "bridge",
        "bridge": "pods",
        "hairpinMode": True,
        "ipam": {**addresses, "routes": [{"dst": "0.0.0.0/0"}]},
    }
    (HOME / "cni/10.conflist").write_text(json.dumps({"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge]}))
    start_control_plane()
    save_images()
    for node in NODES:
        start_node(node)
    storage = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": True,
    }
    apply("default", storage, *(local_volume(node, at) for node in NODES for at in range(VOLUMES_PER_NODE)))
    until("the nodes are ready", lambda: succeeds("kubectl wait --for condition=Ready node/n{1,2,3,4,5}"))


def create_namespace(name):
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    apply(name, {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}})
