"""A Kubernetes cluster with three nodes in three zones, and a tainted fourth for the control plane and the outside world."""

import json
import secrets
from typing import Any

from machines import PODS, SERVICES, Machine, Site, until

ZONE = "topology.kubernetes.io/zone"
KUBECONFIG = "/root/.kube/config"

# For how many seconds DNS may give the old address of a pod, as on many clusters.
DNS_CACHE = 30

# The kubelet insists on these values, but they belong to the host's kernel. So it finds them in ordinary files.
KERNEL_SETTINGS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1000000,
    "kernel/keys/root_maxbytes": 25000000,
}

CONTAINERD = """version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "vsr-check/pause:latest"
restrict_oom_score_adj = true
disable_apparmor = true
cni.bin_dir = "/usr/lib/cni"
containerd.runtimes.runc = { runtime_type = "io.containerd.runc.v2", options.SystemdCgroup = true }
"""

STORAGE_CLASS = """
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: { name: local, annotations: { storageclass.kubernetes.io/is-default-class: "true" } }
provisioner: vsr-check/local
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
"""


class Cluster:
    def __init__(self, site: Site, images: list[str]) -> None:
        self.site = site
        self.images = images
        self.nodes: dict[str, Machine] = {}
        self.control = site.add_machine("control")

        self.start_control_plane()
        self.start_dns()
        self.join(self.control, "a", [*images, "prometheus"], "--register-with-taints=control:NoSchedule")
        for zone in "abc":
            self.add_node(f"node-{zone}", zone)

        self.control.shell("kubectl apply -f -", stdin=STORAGE_CLASS)
        site.callback(self.save_events)

    def get(self, words: str) -> Any:
        return json.loads(self.control.shell(f"kubectl get -o json {words}"))

    def node_of(self, namespace: str, pod: str) -> Machine:
        return self.nodes[self.get(f"pod -n {namespace} {pod}")["spec"]["nodeName"]]

    def add_node(self, name: str, zone: str) -> None:
        self.nodes[name] = self.site.add_machine(name)
        self.nodes[name].write(KUBECONFIG, self.kubeconfig)
        self.join(self.nodes[name], zone, self.images)

    def start_control_plane(self) -> None:
        token = secrets.token_hex()
        self.control.write("/var/kube/tokens.csv", f"{token},admin,admin,system:masters\n")
        self.control.shell("openssl genrsa -out /var/kube/accounts.key")

        self.control.start("etcd", "etcd --data-dir=/run/etcd")
        self.control.start(
            "api",
            f"""kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address={self.control.address} --cert-dir=/var/kube
            --token-auth-file=/var/kube/tokens.csv --authorization-mode=RBAC --service-cluster-ip-range={SERVICES}
            --service-account-issuer=check --service-account-key-file=/var/kube/accounts.key
            --service-account-signing-key-file=/var/kube/accounts.key --kubelet-preferred-address-types=InternalIP
            --admission-control-config-file=/opt/check/admission.yaml""",
        )

        until(lambda: self.control.shell("cat /var/kube/apiserver.crt"))
        self.kubeconfig = self.control.shell(f"""
            {{ kubectl config set-cluster check --server=https://{self.control.address}:6443 \
                --certificate-authority=/var/kube/apiserver.crt --embed-certs
            kubectl config set-credentials admin --token={token}
            kubectl config set-context check --cluster=check --user=admin
            kubectl config use-context check; }} >/dev/null
            kubectl config view --raw -o json""")
        until(lambda: self.control.shell("kubectl get --raw /readyz"))

        flags = f"--kubeconfig={KUBECONFIG} --leader-elect=false --secure-port=0"
        self.control.start("scheduler", f"kube-scheduler {flags}")
        self.control.start(
            "controllers",
            f"""kube-controller-manager {flags} --allocate-node-cidrs --cluster-cidr={PODS}
            --root-ca-file=/var/kube/apiserver.crt --service-account-private-key-file=/var/kube/accounts.key""",
        )

    def start_dns(self) -> None:
        """It forwards no query."""
        zone = f"kubernetes cluster.local {{\n kubeconfig {KUBECONFIG} check\n ttl {DNS_CACHE}\n}}"
        self.control.write("/var/kube/Corefile", f"cluster.local {{\n errors\n cache {DNS_CACHE}\n {zone}\n}}\n")
        self.control.start("dns", "coredns -conf /var/kube/Corefile")
        self.control.write("/etc/resolv.conf", f"nameserver {self.control.address}\nsearch svc.cluster.local\noptions ndots:5\n")

    def join(self, machine: Machine, zone: str, images: list[str], flags: str = "") -> None:
        machine.write("/etc/containerd/config.toml", CONTAINERD)
        machine.shell("systemctl start containerd; sysctl -qw net.ipv4.ip_forward=1; test -e /dev/kmsg || ln -s null /dev/kmsg")
        names = " ".join(f"vsr-check/{image}" for image in ["pause", *images])
        machine.receive(f"docker save {names}", "ctr --namespace k8s.io images import -")
        for image in images:
            # Kubernetes would pull an image with the tag `latest`.
            machine.shell(f"ctr --namespace k8s.io images tag docker.io/vsr-check/{image}:latest docker.io/library/{image}:local")

        for name, value in KERNEL_SETTINGS.items():
            machine.shell(f"file=$(mktemp); echo {value} >$file; mount --bind $file /proc/sys/{name}")

        machine.start(
            "kubelet",
            f"""kubelet --kubeconfig={KUBECONFIG} --config=/opt/check/kubelet.yaml --node-ip={machine.address}
            --cluster-dns={self.control.address} --node-labels={ZONE}={zone} {flags}""",
        )
        machine.start(
            "proxy",
            f"""kube-proxy --kubeconfig={KUBECONFIG} --cluster-cidr={PODS} --conntrack-max-per-core=0 --oom-score-adj=0
            --iptables-localhost-nodeports=false""",
        )
        machine.start("agent", "python3 /opt/check/agent.py")
        until(lambda: self.control.shell(f"kubectl wait node {machine.name} --for=condition=Ready --timeout=5s"))

    def save_events(self) -> None:
        script = "kubectl get nodes,pods,pvc -A -o wide; kubectl get events -A --sort-by=.lastTimestamp"
        (self.site.logs / "events.txt").write_text(self.control.shell(script))
