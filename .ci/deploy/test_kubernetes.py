"""Follows docs/kubernetes.md under load. The scenarios share one group, and each leaves it healthy."""

import re
import time
from datetime import datetime, timedelta

from cluster import DNS_CACHE, ZONE
from load import Load
from machines import Machine, until
from manual import blocks
from outside import Prometheus
from scenario import DEPLOY, PAGE, PODS, OnKubernetes, answer_questions

# The archive lacks at most this many seconds.
ARCHIVE_LAG = 2


class Kubernetes(OnKubernetes):
    prometheus: Prometheus
    loads: list[Load]

    @classmethod
    def setUpClass(cls) -> None:
        cls.start_cluster(["orders", "orders-next"])
        control = cls.cluster.control
        control.start("collector", "python3 /opt/check/collector.py")
        traces = f"literals:\n      - OTEL_EXPORTER_OTLP_ENDPOINT=http://{control.address}:4318"
        cls.operator.edit("kustomization.yaml", "literals:", traces)

        cls.operator.run(blocks(PAGE, "Install")[0])
        cls.prometheus = Prometheus(cls.cluster, f"{DEPLOY}/secrets/ca.crt")
        until(lambda: cls.prometheus.targets() == ["down"] * 3)
        cls.prometheus.admit()
        until(lambda: cls.prometheus.targets() == ["up"] * 3)
        cls.loads = []

    def setUp(self) -> None:
        self.await_fault_tolerance()
        self.load = self.start_load(self.id().split("_", 3)[-1])
        self.loads.append(self.load)

    def finish_without_refusals(self) -> None:
        self.assertEqual(self.load.finish()["refusals"], {})

    def pod_ids(self) -> set[str]:
        return {pod["metadata"]["uid"] for pod in self.cluster.get("pods -l app=orders")["items"]}

    def cut(self, node: Machine, others: list[Machine]) -> None:
        """Drops the packets between the pods of a node and those of the others."""
        subnets = ", ".join(self.cluster.get(f"node {other.name}")["spec"]["podCIDR"] for other in others)
        rules = f"type filter hook prerouting priority 0; ip saddr {{ {subnets} }} drop; ip daddr {{ {subnets} }} drop;"
        node.shell("nft -f -", stdin=f"table ip partition {{\n chain cut {{ {rules} }}\n }}\n")

    def test_01_install(self) -> None:
        self.finish_without_refusals()
        self.assertEqual(self.prometheus.firing("shop"), set())
        until(lambda: self.operator.run("grep -c orders-0 /var/traces"))

        stored = self.cluster.get("secret orders")["data"].keys()
        self.assertEqual(stored, {"admin.token", "peer.secret", "tokens.toml", "ca.crt", "tls.crt", "tls.key"})

        address = self.cluster.get("pod orders-0")["status"]["podIP"]
        can_connect = f"timeout 2 bash -c '</dev/tcp/{address}/'$PORT && echo open || echo closed"
        ports = [self.operator.run(can_connect, PORT=port).strip() for port in ["8080", "7400", "8400"]]
        self.assertEqual(ports, ["open", "closed", "closed"])

    def test_02_roll(self) -> None:
        self.assertIn("Version 2 is active", self.operator.run("orders members list"))
        self.operator.edit("kustomization.yaml", "newName: orders,", "newName: orders-next,")
        self.follow("Deploy")

        until(lambda: "Version 3 is active" in self.operator.run("orders members list"))
        self.finish_without_refusals()
        self.assertEqual(self.prometheus.firing("shop"), set())

    def test_03_stuck_roll(self) -> None:
        before = self.pod_ids()
        self.operator.edit("kustomization.yaml", "ORDERS_PROVIDER_URL=http", "ORDERS_PROVIDER_URL=htp")
        with self.assertRaisesRegex(AssertionError, "no progress for 20 s: a pod is not ready"):
            self.operator.run(f"export PATIENCE=20\n{blocks(PAGE, 'Deploy')[0]}")
        self.assertEqual(len(self.pod_ids() & before), 2)

        # With another change, the healthy pods are outdated too. They must wait for the broken one.
        self.operator.edit("kustomization.yaml", "ORDERS_PROVIDER_URL=htp", "ORDERS_PROVIDER_URL=http")
        self.operator.edit("kustomization.yaml", "literals:", "literals:\n      - OTEL_TRACES_EXPORTER=none")
        self.follow("Deploy")
        self.assertEqual(self.pod_ids() & before, set())
        self.finish_without_refusals()

    def test_04_drain(self) -> None:
        pod = self.primary()
        node = self.node_of(pod).name
        drain, *back = blocks(PAGE, "Drain a node")[0].splitlines()
        self.operator.run(drain, NODE=node)

        other = next(name for name in self.cluster.nodes if name != node)
        with self.assertRaisesRegex(AssertionError, "disruption budget"):
            self.operator.run(f"{drain} --timeout=8s", NODE=other)
        self.operator.run(f"kubectl uncordon {other}")

        self.operator.run("\n".join(back), NODE=node)
        self.finish_without_refusals()

    def test_05_force(self) -> None:
        """It comes before any change of the members, which would store the addresses that `force` needs."""
        survivor = next(pod for pod in reversed(PODS) if pod != self.primary())
        with self.assertRaisesRegex(AssertionError, "another pod is ready"):
            self.follow("Force", POD=survivor)

        lost = [pod for pod in PODS if pod != survivor]
        disaster = time.time()
        self.destroy_volumes(lost)
        self.prometheus.await_alerts("shop", "VsrNoPrimary")

        # The job must get what the servers need to run on their nodes.
        nodes = " ".join(self.cluster.nodes)
        toleration = "- { op: add, path: /spec/template/spec/tolerations, value: [{ key: orders, operator: Exists }] }"
        self.operator.edit("kustomization.yaml", "patch: |", f"patch: |\n      {toleration}")
        self.operator.run(f"kubectl taint node {nodes} orders:NoSchedule; kubectl apply -k .")

        # The wrong pod has nothing to force, and the right one must keep its volume.
        with self.assertRaisesRegex(AssertionError, "the force has failed"):
            self.follow("Force", POD=lost[0])

        self.assertIn("is now a group of one", self.follow("Force", POD=survivor))
        self.reconcile_after_force()
        self.operator.run(f"kubectl apply -k .; kubectl taint node {nodes} orders-")
        self.load.finish(disaster - ARCHIVE_LAG)

    def test_06_dead_node(self) -> None:
        pod = self.primary()
        node = self.cluster.nodes.pop(self.node_of(pod).name)
        zone = self.cluster.get(f"node {node.name}")["metadata"]["labels"][ZONE]
        node.switch_off()
        self.prometheus.await_alerts("shop", "VsrReplicaGone", "VsrNoFaultTolerance")

        self.cluster.add_node("spare", zone)
        self.follow("A dead node", NODE=node.name)
        self.follow("A lost volume", POD=pod)
        self.load.finish()
        self.prometheus.await_silence("shop", "VsrReplicaGone", "VsrNoFaultTolerance")

    def test_07_partition(self) -> None:
        """The primary loses its peers, but callers, the provider and the bucket still reach it."""
        node = self.node_of(self.primary())
        self.cut(node, [other for other in self.cluster.nodes.values() if other != node])
        self.prometheus.await_alerts("shop", "VsrReplicaNotReady", "VsrReplicaGone", "VsrNoFaultTolerance")

        node.shell("nft delete table ip partition")
        self.await_fault_tolerance()
        self.load.finish()

    def test_08_full_volume(self) -> None:
        before = self.pod_ids()
        volume = f"/var/volumes/{self.cluster.get('pvc data-orders-0')['spec']['volumeName']}"
        self.node_of("orders-0").shell(f"fallocate -l $(($(df --output=avail {volume} | tail -n 1) - 200000))KiB {volume}/filler")
        self.prometheus.await_alerts("shop", "VsrVolumeNearlyFull")

        self.operator.edit("kustomization.yaml", "10Gi", "20Gi")
        self.follow("Enlarge the volumes", SIZE="20Gi")
        self.prometheus.await_silence("shop", "VsrVolumeNearlyFull")
        self.await_fault_tolerance()
        self.assertEqual(self.pod_ids(), before)
        self.finish_without_refusals()

    def test_09_lost_volume(self) -> None:
        pod = self.primary()
        node = self.node_of(pod).name
        self.destroy_volumes([pod])
        with self.assertRaisesRegex(AssertionError, "no ready majority"):
            self.follow("A lost volume", POD=next(other for other in PODS if other != pod))

        # The only node with room is in another replica's zone, so the new pod must wait.
        zone = self.cluster.get(f"node {next(name for name in self.cluster.nodes if name != node)}")["metadata"]["labels"][ZONE]
        self.operator.run(f"kubectl label --overwrite node control {ZONE}={zone}; kubectl taint node control control-")
        self.operator.run(f"kubectl cordon {node}")
        replace, wait = blocks(PAGE, "A lost volume")[0].split("&&\n")
        self.operator.run(replace, POD=pod)
        until(lambda: "topology spread" in self.operator.run(f"kubectl get pod {pod} -o jsonpath='{{.status.conditions}}'"))

        self.operator.run(f"kubectl taint node control control:NoSchedule; kubectl uncordon {node}; {wait}")
        self.load.finish()

        template = self.cluster.get("statefulset orders")["spec"]["volumeClaimTemplates"][0]
        self.assertEqual(self.cluster.get(f"pvc data-{pod}")["status"]["capacity"], template["spec"]["resources"]["requests"])

    def test_10_all_volumes_lost(self) -> None:
        disaster = time.time()
        self.destroy_volumes(PODS)
        self.prometheus.await_alerts("shop", "VsrAllReplicasDown")

        self.restore()
        self.operator.run(blocks("docs/recovery.md", "All disks are gone")[1])
        self.follow("Restore", -1)
        self.load.finish(disaster - ARCHIVE_LAG)

    def test_11_rewind(self) -> None:
        """An operator deletes a product, and notices it some hundred orders later."""
        self.operator.run("""orders actors send product lamp '{"Add": {"count": 7, "cents": 900}}'""")
        moment = time.time()
        self.operator.run("orders actors delete product lamp --yes")
        self.load.await_progress(300)

        self.restore(moment)
        self.operator.run("orders recovery")
        self.operator.run(blocks("docs/recovery.md", "A bad deploy or a deletion at 14:02")[1])
        self.assertRegex(self.operator.run("orders actors show product lamp"), r'"stocked": ?7')
        self.follow("Restore", -1)
        self.load.finish_after_rewind(moment, self.operator)

    def test_12_certificate(self) -> None:
        before = self.pod_ids()
        with self.assertRaisesRegex(AssertionError, "another ca.crt or peer.secret"):
            self.operator.run(
                f"mkdir /fresh; cp -r make-certificate kubernetes /fresh; cd /fresh\n{blocks(PAGE, 'Renew the certificate')[0]}"
            )

        self.operator.edit("make-certificate", "-days 365 ", "-days 10 ")
        self.follow("Renew the certificate")
        self.prometheus.await_alerts("shop", "VsrClientPortCertificateExpiresSoon")

        self.operator.edit("make-certificate", "-days 10 ", "-days 365 ")
        self.follow("Renew the certificate")
        self.prometheus.await_silence("shop", "VsrClientPortCertificateExpiresSoon")

        served = "openssl s_client -connect orders-api.shop:443 </dev/null 2>/dev/null | openssl x509"
        self.operator.run(f"for attempt in $(seq 20); do {served} | cmp - secrets/tls.crt; done")
        self.assertEqual(self.pod_ids(), before)
        self.finish_without_refusals()

    def test_13_stale_addresses(self) -> None:
        """Two replaced pods cannot reach each other while DNS has their old addresses. The primary must not be next."""
        primary = self.primary()
        first, second = (pod for pod in PODS if pod != primary)
        node = self.node_of(first)
        self.cut(node, [self.node_of(second)])

        # Both are still ready, so the disruption budget alone would let `roll` take the primary.
        until(lambda: re.search(r"^vsr_link_missing\S* 1", self.admin(primary, "metrics"), re.MULTILINE))
        self.operator.run(f"kubectl label pod {primary} --overwrite controller-revision-hash=outdated")
        with self.assertRaisesRegex(AssertionError, "cannot reach each other"):
            self.operator.run("PATIENCE=10 kubernetes/roll")

        self.operator.run(f"kubectl delete pod {second}")
        until(lambda: self.admin(second, "readyz"))

        drain = f"kubectl drain {self.node_of(primary).name} --timeout={DNS_CACHE}s"
        with self.assertRaisesRegex(AssertionError, "disruption budget"):
            self.operator.run(drain)

        node.shell("nft delete table ip partition")
        self.operator.run(f"{drain}; kubectl uncordon -l {ZONE}")
        self.await_fault_tolerance()
        self.finish_without_refusals()

    def test_14_all_books(self) -> None:
        """No later scenario has changed the orders of an earlier one."""
        self.finish_without_refusals()
        for load in self.loads:
            self.assertEqual(load.judge()["forgotten"], 0)

    def reconcile_after_force(self) -> None:
        """Makes the orders ask that the provider has heard of since the data ends, as `recovery` says."""
        found = re.search(r"data ends at (\S+)\.", self.operator.run("orders recovery"))
        assert found
        since = datetime.fromisoformat(found[1]) - timedelta(seconds=1)

        script = "".join(blocks("docs/recovery.md", "Reconcile"))
        self.assertIn(" asks", self.operator.run(script, PROVIDER=self.provider, SINCE=since.strftime("%Y-%m-%dT%H:%M:%SZ")))

        # The survivor has missed nothing, so the provider knows each step under the same key.
        def answer_all() -> bool:
            answer_questions(lambda words: self.operator.run(f"orders workflows {words}"), "order", "resume")
            return "nothing needs attention" in self.operator.run("orders workflows attention")

        until(answer_all)
