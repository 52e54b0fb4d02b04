"""Takes each deployment through an order, a backup and a restore. Run it with `check`."""

import itertools
import json
import os
import re
import shutil
import ssl
import subprocess
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from cluster import Pod, get, start_control_plane
from kubelet import Kubelet
from sandbox import HOSTS, Container, Site, commands_under, instruction, make_network, make_root, replace_in, run, until

SERVERS = HOSTS[:3]
ARCHIVE = "/var/lib/orders-archive"
CONFIGURATION = "docker-compose config --format json"


def setUpModule() -> None:
    make_network()


class Provider(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.end_headers()


def call(caller: Container, host: str, path: str, body: object = None, key: str = "1") -> str:
    token = caller.run("cat", "secrets/staff.token").strip()
    flags = ["--json", json.dumps(body), "-H", f"Idempotency-Key: {key}"] if body else []
    url = f"https://{host}:8080/{path}"
    return caller.run("curl", "-sS", "--fail-with-body", "--cacert", "secrets/ca.crt", "--oauth2-bearer", token, *flags, url)


def ship_order(caller: Container, host: str) -> None:
    until(lambda: call(caller, host, "product/add?key=pen", {"count": 9, "cents": 250}))
    until(lambda: call(caller, host, "order/start?key=17", {"customer": "ada", "product": "pen", "count": 2}))
    await_receipt(caller, host)


def await_receipt(caller: Container, host: str) -> None:
    until(lambda: '"cents":500' in call(caller, host, "order/result?key=17"))


def assert_backup(job: Container) -> None:
    until(lambda: "digest" in job.run("sh", "-c", "orders verify /var/backups/orders/*.backup"))


def await_archive(server: Container) -> None:
    """Waits until the archive has the completed order, because the checks kill their servers."""
    until(lambda: "completed" in server.run("orders", "archive", "history", "order", "17", "--from", ARCHIVE))


def read_settings(file: Path) -> dict[str, str]:
    return dict(re.findall(r"^(\w+)=(.*)", file.read_text(), re.MULTILINE))


def is_restarted(unit: dict[str, str], exit_code: int) -> bool:
    """Follows the table in the manual page systemd.service."""
    policies = ["always", "on-success" if exit_code == 0 else "on-failure"]
    return unit["Restart"] in policies and str(exit_code) not in unit["RestartPreventExitStatus"].split()


class Deployment(unittest.TestCase):
    def serve_provider(self, site: Site, roots: list[Path]) -> None:
        """Serves https://provider.example, under a CA that these machines trust."""
        run(site.files / "make-certificate", "provider.example", cwd=site.directory)
        for root in roots:
            shutil.copyfile(site.directory / "secrets/ca.crt", root / "etc/ssl/certs/ca-certificates.crt")

        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(site.directory / "secrets/tls.crt", site.directory / "secrets/tls.key")
        server = ThreadingHTTPServer(("10.77.0.1", 443), Provider)
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)


class Kubernetes(Deployment):
    def test_kubernetes(self) -> None:
        with Site() as self.site:
            self.image = self.site.make_image()
            self.serve_provider(self.site, [self.image])
            start_control_plane(self.site)
            with self.assertRaisesRegex(AssertionError, "violates PodSecurity"):
                run("kubectl", "run", "unrestricted", "--image=orders")

            self.site.shell(commands_under("deployment.md", "Kubernetes")[0])
            pods = self.start_servers()
            for pod in pods:
                pod.await_probe("readinessProbe")
            ship_order(pods[0].container, "orders-1.orders")

            # The job's first address is down.
            self.site.kill("orders-2")
            pods[1].await_probe("readinessProbe")
            run("kubectl", "create", "job", "backup", "--from=cronjob/orders-backup")
            until(lambda: self.run_job("backup"))

            await_archive(pods[0].container)
            self.restore()
            self.force()

    def start_servers(self) -> list[Pod]:
        pods = [Pod(self.site, self.image, f"statefulset.kubernetes.io/pod-name={name}") for name in SERVERS]
        for pod in pods:
            if pod.container.name not in self.site.processes:
                self.site.start(pod.container.name, pod.container.wrap(pod.command))
        for pod in pods:
            pod.await_probe("livenessProbe")
        return pods

    def stop_servers(self) -> None:
        until(lambda: not get("pods", "-l", "app=orders")["items"])
        for name in self.site.processes.keys() & SERVERS:
            self.site.kill(name)

    def run_job(self, name: str) -> str:
        job = Pod(self.site, self.image, f"job-name={name}")
        return job.container.run(*job.command)

    def restore(self) -> None:
        *stop, start = commands_under("deployment.md", "Restore")[0].splitlines()
        self.site.shell("\n".join(stop))
        self.stop_servers()

        self.site.shell(start)
        pods = self.start_servers()
        for pod in pods:
            pod.await_probe("readinessProbe")

        script = commands_under("recovery.md", "All disks are gone")[1].replace("\n", " --cacert secrets/ca.crt\n")
        self.assertIn("effects and sagas continue", pods[0].container.run("sh", "-ec", script))
        await_receipt(pods[0].container, "orders-2.orders")

    def force(self) -> None:
        self.site.shell("kubectl scale statefulset orders --replicas=0")
        self.stop_servers()
        self.site.shell("kubectl delete pvc data-orders-1 data-orders-2")

        self.site.shell("kubectl apply -f kubernetes/force.yaml")
        self.assertIn("is now a group of one", self.run_job("orders-force"))

        self.site.shell("kubectl scale statefulset orders --replicas=3")
        self.admit_the_others()

    def admit_the_others(self) -> None:
        pods = self.start_servers()
        first = pods[0].container
        script = commands_under("recovery.md", "Force a survivor")[0].rstrip(" ").replace("\n", " --cacert secrets/ca.crt\n")
        first.environment |= {"PEER_1": "orders-1.orders:7400", "PEER_2": "orders-2.orders:7400"}
        until(lambda: first.run("sh", "-ec", script))

        for pod in pods:
            pod.await_probe("readinessProbe")
        await_receipt(first, "orders-2.orders")


class Rollout(Deployment):
    """The script `roll` replaces the pods, while callers use the Service and never retry."""

    def test_rollout(self) -> None:
        with Site() as self.site:
            image = self.site.make_image()
            self.serve_provider(self.site, [image])
            start_control_plane(self.site)
            self.install_over_a_rolling_update()

            self.kubelets = [Kubelet(self.site, image, name) for name in SERVERS]
            self.is_over = threading.Event()
            caller = Container("other", image, 0, directory="/mnt", mounts=[(self.site.files, "/mnt", True)])
            try:
                self.deploy_under_load(caller)
            finally:
                for kubelet in self.kubelets:
                    kubelet.is_over.set()
                for kubelet in self.kubelets:
                    kubelet.join(10)

    def install_over_a_rolling_update(self) -> None:
        """The manifest of 0.1.5 has the default strategy."""
        servers = self.site.files / "kubernetes/servers.yaml"
        manifest = servers.read_text()
        replace_in(servers, "  updateStrategy: .*\n", "")
        self.site.shell(commands_under("deployment.md", "Kubernetes")[0])

        servers.write_text(manifest)
        self.site.shell("kubectl apply -k kubernetes")

    def deploy_under_load(self, caller: Container) -> None:
        for kubelet in self.kubelets:
            kubelet.start()
        until(lambda: all(kubelet.is_routed() for kubelet in self.kubelets))

        with ThreadPoolExecutor() as pool:
            loads = [pool.submit(self.deliver, caller, product) for product in ["pen", "desk"]]
            try:
                self.restart_all()
                self.undo_a_stuck_deploy()
            finally:
                self.is_over.set()

        for product, load in zip(["pen", "desk"], loads, strict=True):
            self.assertGreater(load.result(), 20)
            self.assertIn(f'"stocked":{load.result()},', call(caller, "orders-0.orders", f"product/state?key={product}"))

    def deliver(self, caller: Container, product: str) -> int:
        """Returns the number of its calls, or fails at the first that is refused."""
        for count in itertools.count():
            if self.is_over.wait(0.05):
                break
            hosts = [kubelet.name for kubelet in self.kubelets if kubelet.is_routed()]
            call(caller, f"{hosts[count % len(hosts)]}.orders", f"product/add?key={product}", {"count": 1, "cents": 250}, str(count))
        return count

    def starts(self) -> list[int]:
        return [kubelet.starts for kubelet in self.kubelets]

    def roll(self, patience: int) -> subprocess.CompletedProcess[str]:
        environment = os.environ | {"PATIENCE": str(patience)}
        return subprocess.run(self.site.files / "kubernetes/roll", env=environment, capture_output=True, text=True)

    def restart_all(self) -> None:
        run("kubectl", "rollout", "restart", "statefulset", "orders")
        rolled = self.roll(120)
        self.assertEqual((rolled.returncode, self.starts()), (0, [2, 2, 2]), rolled)

    def undo_a_stuck_deploy(self) -> None:
        run("kubectl", "set", "image", "statefulset/orders", "orders=orders:broken")
        self.assertIn("disruption budget", self.roll(20).stderr)
        until(lambda: self.starts() == [3, 2, 2])

        # With a changed template, the healthy pods are outdated too. They must wait for the broken one.
        run("kubectl", "rollout", "undo", "statefulset", "orders")
        run("kubectl", "rollout", "restart", "statefulset", "orders")
        rolled = self.roll(120)
        self.assertEqual((rolled.returncode, self.starts()), (0, [4, 3, 3]), rolled)


class Compose(Deployment):
    def test_compose(self) -> None:
        with Site() as self.site:
            self.image = self.site.make_image()
            services = json.loads(self.site.shell(CONFIGURATION))["services"]
            containers = {name: self.container(name, service) for name, service in services.items()}

            def start(name: str) -> None:
                entrypoint = services[name]["entrypoint"] or json.loads(instruction("ENTRYPOINT"))
                self.site.start(name, containers[name].wrap(entrypoint + (services[name]["command"] or [])))

            def is_healthy(name: str) -> str:
                return containers[name].run(*services[name]["healthcheck"]["test"][1:])

            containers["tokens"].run(*services["tokens"]["entrypoint"])
            for name in ["provider", *SERVERS]:
                start(name)
            until(lambda: all(map(is_healthy, SERVERS)))
            ship_order(containers["backup"], "orders-1")
            start("backup")
            assert_backup(containers["backup"])

            self.site.kill("orders-2")
            shutil.rmtree(self.site.directory / "volume-data-2/data")
            start("orders-2")
            await_receipt(containers["backup"], "orders-2")

            await_archive(containers["orders-0"])
            for number, name in enumerate(SERVERS):
                self.site.kill(name)
                shutil.rmtree(self.site.directory / f"volume-data-{number}")

            restore = commands_under("deployment.md", "Compose")[1].splitlines()[-1]
            services = json.loads(self.site.shell(restore.replace("docker compose up --wait", CONFIGURATION)))["services"]
            for name in SERVERS:
                containers[name] = self.container(name, services[name])
                start(name)
            await_receipt(containers["backup"], "orders-2")

    def container(self, name: str, service: Any) -> Container:
        mounts = []
        for volume in service.get("volumes", []):
            path = self.site.directory / f"volume-{volume['source']}"
            # A new volume starts as a copy of its directory in the image.
            if not path.exists():
                run("cp", "-a", f"{self.image}{volume['target']}", path)
            mounts.append((path, volume["target"], volume.get("read_only", False)))

        environment = {key: value for key, value in service.get("environment", {}).items() if value is not None}
        return Container(name, self.image, int(instruction("USER")), [], instruction("WORKDIR"), environment, mounts)


class Systemd(Deployment):
    def test_systemd(self) -> None:
        with Site() as site:
            site.shell("./make-tokens; ./make-certificate orders-0 orders-1 orders-2")
            shutil.copy(os.environ["ORDERS"], site.files / "orders")
            roots = [self.install(site, number) for number in range(3)]
            self.serve_provider(site, roots)

            self.start_servers(site, roots)
            job, command = self.unit(roots[0], "orders-backup")
            ship_order(job, "orders-1")

            job.run("touch", "/var/backups/orders/orders-20200101T000000Z.backup")
            job.run("KEEP=1", *command)
            assert_backup(job)

            self.restore(site, roots)
            for name in SERVERS:
                until(partial(job.run, "curl", "-fsS", "--cacert", "secrets/ca.crt", f"https://{name}:8400/readyz"))
            await_receipt(job, "orders-2")

            token = job.run("cat", "secrets/admin.token").strip()
            admins = ",".join(f"{name}:8400" for name in SERVERS)
            job.run(f"VSR_ADMIN_TOKEN={token}", "orders", "members", "remove", "2", "--cacert", "secrets/ca.crt", "--admin", admins)
            unit = read_settings(roots[2] / "etc/systemd/system/orders.service")
            self.assertFalse(is_restarted(unit, site.processes["orders-2"].wait(60)))
            self.assertEqual([is_restarted(unit, code) for code in [1, 2, 78]], [True, False, False])

    def start_servers(self, site: Site, roots: list[Path]) -> None:
        for root in roots:
            server, command = self.unit(root, "orders")
            site.start(root.name, server.wrap(command))

    def restore(self, site: Site, roots: list[Path]) -> None:
        await_archive(self.unit(roots[0], "orders")[0])
        for root in roots:
            site.kill(root.name)
            shutil.rmtree(root / "var/lib/orders/data")
            with open(root / "etc/orders/orders.env", "a") as settings:
                settings.write(f"ORDERS_RESTORE_FROM={ARCHIVE}\n")
        self.start_servers(site, roots)

    def install(self, site: Site, number: int) -> Path:
        root = site.directory / SERVERS[number]
        make_root(root)
        replace_in(site.files / "systemd/orders.env", "ORDERS_ID=.*", f"ORDERS_ID={number}")

        machine = Container(root.name, root, 0, directory="/mnt", mounts=[(site.files, "/mnt", True)])
        machine.run("sh", "-ec", commands_under("deployment.md", "systemd")[0])
        # A misspelt setting is only a warning.
        self.assertEqual(machine.run("sh", "-c", "systemd-analyze verify /etc/systemd/system/orders* 2>&1"), "")
        return root

    def unit(self, root: Path, name: str) -> tuple[Container, list[str]]:
        unit = read_settings(root / f"etc/systemd/system/{name}.service")
        machine = Container(root.name, root, 0)
        user, group = (int(machine.run("id", flag, unit["User"])) for flag in ["-u", "-g"])
        self.assertNotEqual(user, 0)

        environment = dict(re.findall(r"(\w+)=(\S*)", unit.get("Environment", "")))
        if "EnvironmentFile" in unit:
            environment |= read_settings(root / unit["EnvironmentFile"][1:])
        writable = unit.get("ReadWritePaths", "").split()
        if "StateDirectory" in unit:
            writable.append(f"/var/lib/{unit['StateDirectory']}")
        # All machines mount the archive of the first.
        mounts = [((root.with_name(SERVERS[0]) if path == ARCHIVE else root) / path[1:], path, False) for path in writable]
        return Container(root.name, root, user, [group], unit["WorkingDirectory"], environment, mounts), unit["ExecStart"].split()
