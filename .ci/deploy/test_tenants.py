"""Takes two groups and their router through transfers, backups and a restore. Run it with `check`."""

import json
import re
import shlex
import shutil
import unittest
from datetime import UTC, datetime

from cluster import Pod, get, start_control_plane
from sandbox import REPOSITORY, Container, Site, commands_under, make_network, run, until
from services import Services

GROUPS = ["east", "west"]
ROUTER = "https://router.router"
PAGE = "scaling.md"
RUNBOOK = "../examples/tenants/README.md"


def setUpModule() -> None:
    make_network()


class Tenants(unittest.TestCase):
    def test_tenants(self) -> None:
        with Site() as self.site:
            self.image = self.site.make_image("tenants")
            start_control_plane(self.site)
            self.copy_files()

            install, admit, transfer = commands_under(PAGE, "Run it")[:3]
            self.site.shell(install)
            self.start_pods()
            self.shell(admit)

            for group in GROUPS:
                run("kubectl", "-n", group, "create", "job", "backup", "--from=cronjob/orders-backup")
                self.run_job(group, "backup")

            # West is rewound to when it had Bob's account, but none of his transfers.
            self.call(transfer.split("\n\n")[0])
            history = "kubectl -n west exec orders-0 -- tenants archive history account globex/bob --from /var/lib/orders-archive"
            until(lambda: "cents" in self.shell(history))
            moment = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
            self.call(transfer)
            self.assertEqual(self.balances(), [700, 300])
            self.transfer("globex/bob/1", "acme/ada", 100)
            self.assertEqual(self.balances(), [800, 200])

            self.rewind_west(moment)
            self.assertEqual(self.balances(), [800, 0])
            self.reconcile()
            self.assertEqual(self.balances(), [800, 200])

            # East must replace its client of the old west, and the Services must use their other pods.
            self.kill_first_pods()
            self.transfer("acme/ada/18", "globex/bob", 50)
            self.assertEqual(self.balances(), [750, 250])

    def copy_files(self) -> None:
        """The overlays reach the order service's files by their relative path."""
        self.site.files = self.site.directory / "examples/tenants/deploy"
        shutil.copytree(self.site.directory / "deploy", self.site.directory / "examples/orders/deploy")
        shutil.copytree(REPOSITORY / "examples/tenants/deploy", self.site.files, ignore=shutil.ignore_patterns("private"))

    def start_pods(self) -> None:
        self.services = Services(self.site.directory, [*GROUPS, "router"])
        self.addCleanup(self.services.close)

        pods = [pod for group in GROUPS for pod in self.servers(group, range(3))]
        pods += [Pod(self.site, self.image, "app=router", "router", index) for index in range(2)]
        self.start(pods)
        for pod in pods:
            pod.await_probe("readinessProbe")

    def servers(self, group: str, numbers: range) -> list[Pod]:
        return [Pod(self.site, self.image, f"statefulset.kubernetes.io/pod-name=orders-{number}", group) for number in numbers]

    def start(self, pods: list[Pod]) -> None:
        for pod in pods:
            self.assertEqual(pod.spec["image"], "tenants:local")
            self.site.start(self.services.attach(pod), pod.container.wrap(pod.command))
        for pod in pods:
            pod.await_probe("livenessProbe")

    def run_job(self, group: str, name: str) -> str:
        job = Pod(self.site, self.image, f"job-name={name}", group)
        self.assertEqual(job.spec["image"], "tenants:local")
        self.services.attach(job)
        return job.container.run(*job.command)

    def shell(self, script: str) -> str:
        """`kubectl exec` needs a kubelet, so those commands enter the pod's sandbox instead."""

        def enter(found: re.Match[str]) -> str:
            return shlex.join(self.services.pods[f"{found[1]}-{found[2]}"].container.wrap([]))

        return self.site.shell(re.sub(r"kubectl -n (\w+) exec (\S+) --", enter, script))

    def call(self, script: str) -> str:
        """Runs a script on a machine that can reach the Services."""
        mounts = [(self.site.files, "/mnt", True), (self.services.hosts_file("router"), "/etc/hosts", True)]
        caller = Container("other", self.image, 0, directory="/mnt", environment={"ROUTER": ROUTER}, mounts=mounts)
        return caller.run("sh", "-ec", script)

    def request(self, route: str, key: str, *flags: str) -> str:
        token = (self.site.files / f"private/tokens/{key.split('/')[0]}.token").read_text().strip()
        curl = ["curl", "-sSf", "--retry", "5", "--cacert", "private/ca/ca.crt", "--oauth2-bearer", token, *flags]
        return self.call(shlex.join([*curl, f"{ROUTER}/{route}?key={key}"]))

    def balances(self) -> list[int]:
        return [json.loads(self.request("account/balance", key)) for key in ["acme/ada", "globex/bob"]]

    def transfer(self, key: str, payee: str, cents: int) -> None:
        body = {"to": payee, "cents": cents}
        until(lambda: self.request("transfer/start", key, "--json", json.dumps(body)))
        until(lambda: json.loads(self.request("transfer/result", key)) == body)

    def rewind_west(self, moment: str) -> None:
        *stop, start = commands_under(RUNBOOK, "Restore a group")[0].splitlines()
        self.site.shell("\n".join(stop))
        until(lambda: not get("pods", "-n", "west", "-l", "app=orders")["items"])
        for number in range(3):
            self.site.kill(f"west-orders-{number}")

        self.site.shell(f"kubectl -n west set env statefulset orders TENANTS_RESTORE_UNTIL={moment}\n{start}")
        pods = self.servers("west", range(3))
        self.start(pods)
        for pod in pods:
            pod.await_probe("readinessProbe")

    def reconcile(self) -> None:
        """Runs the repair twice, because an operator may have to."""
        script = "".join(commands_under(RUNBOOK, "Reconcile"))
        for _ in range(2):
            until(lambda: self.shell(script))
            self.assertIn('"cents":100', self.request("transfer/result", "globex/bob/1"))

    def kill_first_pods(self) -> None:
        for number in range(3):
            self.services.pods[f"west-orders-{number}"].await_probe("readinessProbe")
        for host in ["west-orders-0", next(host for host in self.services.pods if host.startswith("router-"))]:
            self.site.kill(host)
