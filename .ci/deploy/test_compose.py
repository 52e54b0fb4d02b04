"""Follows the manual on a machine with its own Docker engine, so that no project or port of the host is touched."""

import time
import unittest

from load import Load
from machines import Site, until
from manual import Operator, blocks
from scenario import copy_released_files, newest_line, timestamp

DEPLOY = "/examples/orders/deploy"
FUNCTION = """orders() {
    docker compose exec -T orders-0 sh -c 'VSR_ADMIN_TOKEN=$(cat secrets/admin.token) orders "$@" --cacert secrets/ca.crt' - "$@"
}"""


class Compose(unittest.TestCase):
    def setUp(self) -> None:
        self.machine = self.enterContext(Site(self._testMethodName)).add_machine("host")
        self.machine.copy_examples()
        self.operator = Operator(self.machine, DEPLOY, FUNCTION)

        self.machine.shell("systemctl start docker")
        self.machine.receive("docker save vsr-check/orders", "docker load")
        self.machine.shell("docker tag vsr-check/orders orders:local")

    def test_compose(self) -> None:
        install, *restore = blocks("docs/deployment.md", "Compose")
        # This machine reaches no packages. `images` has built the image with the same compose file.
        self.operator.run(install.replace(" --build", ""))
        self.check_secrets()

        load = self.start_load("compose_kill")
        self.machine.shell("pkill -KILL -f 'orders serve --id [0]'")
        load.await_progress()
        self.await_health()
        load.finish()

        load = self.start_load("compose_lost_volume")
        self.operator.run("docker compose rm --stop --force orders-1; docker volume rm orders_data-1; docker compose up --wait")
        load.finish()

        self.restore(*restore)
        self.rewind(*restore)
        self.check_the_judge(load)

    def test_compose_moves_over(self) -> None:
        released = copy_released_files(self.machine)
        self.machine.receive("docker save vsr-check/orders-released", "docker load")
        released.run("""
            for service in $(docker compose config --services); do docker tag vsr-check/orders-released orders-$service; done
            docker compose up --wait --no-build orders-0 orders-1 orders-2""")
        for file in ["ca.crt", "staff.token"]:
            released.run(f"docker compose cp tokens:/etc/orders/secrets/{file} {DEPLOY}")
        call = 'curl -fsS --cacert ca.crt --oauth2-bearer "$(cat staff.token)" https://localhost:8081/product'
        self.operator.run(f"""{call}/add?key=pen --json '{{"count": 7, "cents": 250}}' -H 'Idempotency-Key: 1'""")

        self.operator.run("docker compose up --wait --remove-orphans")
        self.assertIn('"stocked":7', self.operator.run(f"{call}/state?key=pen"))
        self.check_secrets()
        until(lambda: "restorable" in self.operator.run("docker compose exec -T orders-0 orders archive list"))

    def check_secrets(self) -> None:
        files = self.operator.run("docker compose exec -T orders-0 find /etc/orders -type f -printf '%f '").split()
        self.assertEqual(set(files), {"admin.token", "peer.secret", "tokens.toml", "ca.crt", "tls.crt", "tls.key"})

    def await_health(self) -> None:
        until(lambda: self.operator.run("curl -fsS --fail-early --cacert ca.crt 'https://localhost:840[0-2]/readyz'"))

    def restore(self, stop: str, start: str) -> None:
        load = self.start_load("compose_restore")
        disaster = time.time()
        self.operator.run(start, LINE=newest_line(self.operator.run(stop)), UNTIL="")
        self.operator.run(blocks("docs/recovery.md", "All disks are gone")[1])
        load.finish(disaster)

    def rewind(self, stop: str, start: str) -> None:
        load = self.start_load("compose_rewind", "--never-stocked")
        moment = time.time()
        load.await_progress()

        # A later `up` in the same shell must not get half of the settings.
        line = newest_line(self.operator.run(stop))
        recover = blocks("docs/recovery.md", "A bad deploy or a deletion at 14:02")[1]
        self.operator.run(f"{start}{recover}\ndocker compose up --wait", LINE=line, UNTIL=timestamp(moment))
        self.assertIn("answered catch-up", load.finish_after_rewind(moment, self.operator))

    def check_the_judge(self, load: Load) -> None:
        """It must notice a second charge."""
        charge = """--json '{"order": "compose_lost_volume.0", "cents": 250}' -H 'Idempotency-Key: again'"""
        self.machine.shell(f"curl -sS {charge} {self.provider()}/charges")
        with self.assertRaisesRegex(AssertionError, "books are wrong for compose_lost_volume.0"):
            load.judge()

    def provider(self) -> str:
        address = self.machine.shell("docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' orders-provider-1")
        return f"http://{address.strip()}:3200"

    def start_load(self, name: str, options: str = "") -> Load:
        gateways = "localhost:8081,localhost:8082,localhost:8083"
        secrets = f"--ca {DEPLOY}/ca.crt --token {DEPLOY}/staff.token"
        return Load(self.machine, name, f"shop.py --gateways {gateways} {secrets} --provider {self.provider()} {options}")
