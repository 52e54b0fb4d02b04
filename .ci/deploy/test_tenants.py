"""Follows docs/scaling.md and the example's runbook under load. The scenarios build on each other."""

import time
import unittest
from functools import partial

from cluster import Cluster
from load import Load
from machines import Site, until
from manual import Operator, blocks
from outside import BUCKET, Prometheus, start_bucket
from scenario import answer_questions, restore

DEPLOY = "/examples/tenants/deploy"
PAGE = "docs/scaling.md"
RUNBOOK = "examples/tenants/README.md"
MEASURED_SECONDS = 30

NORTH = """
[[group]]
name = "north"
gateway = "https://orders-api.north"
clients = ["orders-0.orders.north:7500", "orders-1.orders.north:7500", "orders-2.orders.north:7500"]
tenants = ["initech"]
"""


class Tenants(unittest.TestCase):
    def setUp(self) -> None:
        self.cluster = Cluster(self.enterContext(Site("Tenants")), ["tenants"])
        control = self.cluster.control
        control.copy_examples()
        control.write(f"{DEPLOY}/bucket.env", start_bucket(control))
        # Each node has the host's processors, which may be too few for three requests of a whole one.
        control.replace_in("/examples/orders/deploy/kubernetes/servers.yaml", 'cpu: "1"', "cpu: 300m")

        functions, install, first_transfer = blocks(PAGE, "Run it")
        self.operator = Operator(control, DEPLOY, functions)
        self.operator.edit("group/kustomization.yaml", "YOUR-BUCKET", BUCKET)
        self.operator.run(install)

        self.prometheus = Prometheus(self.cluster, f"{DEPLOY}/private/ca/ca.crt")
        self.prometheus.admit()
        self.await_tokens("east", "acme")
        self.await_tokens("west", "globex")
        until(lambda: '"cents":300' in self.operator.run(first_transfer, ROUTER="https://router.router"))

    def test_tenants(self) -> None:
        self.check_the_client_port()
        self.measure("payments", "--within")
        self.measure("transfers", "")

        self.grow()
        self.roll()
        self.rewind_west()

    def start_load(self, name: str, tenants: str, options: str = "") -> Load:
        secrets = f"--ca {DEPLOY}/private/ca/ca.crt --tokens {DEPLOY}/private/tokens"
        return Load(self.cluster.control, name, f"bank.py --gateways router.router {secrets} --tenants {tenants} {options}")

    def await_tokens(self, group: str, tenant: str) -> None:
        flags = f"-fsS --cacert private/ca/ca.crt --oauth2-bearer $(cat private/tokens/{tenant}.token)"
        for number in range(3):
            script = (
                f"curl {flags} --connect-to ::orders-{number}.orders.{group}:8080 https://orders-api.{group}/account/balance?key={tenant}/a"
            )
            until(partial(self.operator.run, script))

    def check_the_client_port(self) -> None:
        def state_from(namespace: str, pod: str) -> str:
            script = "timeout 2 bash -c '</dev/tcp/orders-0.orders.west/7500' && echo open || echo closed"
            return self.operator.run(f'kubectl -n {namespace} exec {pod} -- sh -c "{script}"').strip()

        self.assertEqual([state_from("east", "orders-1"), state_from("router", "deployment/router")], ["open", "closed"])

    def measure(self, name: str, options: str) -> None:
        load = self.start_load(name, "acme,globex", f"--callers 64 --pause 0 {options}")
        time.sleep(MEASURED_SECONDS)
        load.finish()

    def processes(self) -> set[str]:
        pods = self.cluster.get("pods -A -l app")["items"]
        return {pod["status"]["containerStatuses"][0]["containerID"] for pod in pods}

    def grow(self) -> None:
        """Adds a group with its tenant, and a tenant to an old group."""
        load = self.start_load("growth", "acme,globex")
        before = self.processes()
        start, apply = blocks(PAGE, "Add a tenant or a group")

        self.operator.run("cp -r east north")
        self.operator.edit("north/kustomization.yaml", "namespace: east", "namespace: north")
        self.operator.edit("north/kustomization.yaml", "ID=1", "ID=3")
        self.operator.run(f"{start}\nadmit east hooli\nadmit east hooli")
        self.operator.edit("table/table.toml", '["acme"]', '["acme", "hooli"]')
        self.operator.edit("table/table.toml", '["globex"]\n', f'["globex"]\n{NORTH}')
        self.operator.run(apply)

        logs = "for name in east west north router; do kubectl -n $name logs -l app --tail=-1; done"
        until(lambda: self.cluster.control.shell(logs).count("the table has changed") == 11)
        self.await_tokens("north", "initech")
        self.await_tokens("east", "hooli")
        newcomers = self.start_load("new_tenants", "acme,globex,hooli,initech")

        self.assertEqual([each.finish()["refusals"] for each in [newcomers, load]], [{}, {}])
        self.assertLessEqual(before, self.processes())

    def roll(self) -> None:
        load = self.start_load("tenants_roll", "acme,globex,initech")
        self.operator.run("kubectl -n west rollout restart statefulset orders; $scripts/roll west")
        self.operator.run("kubectl -n router rollout restart deployment router; kubectl -n router rollout status deployment router")
        until(lambda: len(self.cluster.get("pods -n router")["items"]) == 2)
        self.assertEqual(load.finish()["refusals"], {})

    def rewind_west(self) -> None:
        load = self.start_load("tenants_rewind", "acme,globex,initech")
        moment = time.time()
        load.await_progress(200)

        steps = [self.for_west(block) for block in blocks("docs/kubernetes.md", "Restore")]
        self.operator.run(f"kubectl config set-context --current --namespace west\n{steps[0]}")
        self.prometheus.await_alerts("west", "VsrNoPrimary")
        self.assertNotIn("VsrNoPrimary", self.prometheus.firing("east"))

        restore(self.operator, steps, "tenants/west", moment)
        self.reconcile()
        load.finish()
        self.check_the_judge(load)

    def check_the_judge(self, load: Load) -> None:
        """It must notice one cent that no caller has recorded."""
        flags = "-fsS --cacert private/ca/ca.crt --oauth2-bearer $(cat private/tokens/acme.cashier) -H 'Idempotency-Key: extra'"
        self.operator.run(f"""curl {flags} --json '{{"cents": 1}}' https://router.router/account/deposit?key=acme/{load.name}.0""")
        with self.assertRaisesRegex(AssertionError, "the balances are wrong"):
            load.judge()

    def for_west(self, block: str) -> str:
        """As the example's README says."""
        return block.replace("-k .", "-k west").replace("kubernetes/", "$scripts/").replace("ORDERS_", "TENANTS_")

    def reconcile(self) -> None:
        end_the_hold, credits, debits, finish = blocks(RUNBOOK, "Reconcile")
        self.operator.functions += end_the_hold.split("\n\n")[0]
        self.operator.run(end_the_hold)

        # No caller was told of a failure, so each transfer may continue.
        answer_questions(lambda words: self.operator.run(f"restored workflows {words} --cacert secrets/ca.crt"), "transfer", "resume")

        for step in [credits, debits]:
            until(partial(self.operator.run, step), 600)
        self.operator.run(finish)
