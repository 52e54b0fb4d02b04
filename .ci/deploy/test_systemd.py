"""Follows the manual on three machines with a running systemd."""

import time
import unittest
from functools import partial

from load import Load
from machines import Machine, Site, until
from manual import Operator, blocks
from outside import start_provider
from scenario import copy_released_files, newest_line

DEPLOY = "/examples/orders/deploy"
HOSTS = ["orders-0", "orders-1", "orders-2"]
ADMINS = ",".join(f"{host}:8400" for host in HOSTS)
FUNCTION = f'orders() {{ VSR_ADMIN_TOKEN=$(cat secrets/admin.token) ./orders "$@" --cacert secrets/ca.crt --admin {ADMINS}; }}'


class Systemd(unittest.TestCase):
    def setUp(self) -> None:
        site = self.enterContext(Site(self._testMethodName))
        self.desk = site.add_machine("desk")
        self.desk.copy_examples()
        self.provider = start_provider(self.desk)
        self.operator = Operator(self.desk, DEPLOY, FUNCTION)

        archive = site.add_volume()
        self.servers = [site.add_machine(host, "--volume", f"{archive}:/var/lib/orders-archive") for host in HOSTS]
        self.pack, self.install, self.restore = blocks("docs/deployment.md", "systemd")

    def test_systemd(self) -> None:
        self.operator.run(f"cp /opt/check/orders .\n{self.pack}")
        for number, server in enumerate(self.servers):
            self.set_up(number, server)
        self.await_readiness()

        self.restart_and_kill()
        self.lose_all_disks()
        self.check_final_exits()

    def test_systemd_moves_over(self) -> None:
        self.operator.run(f"cp /opt/check/orders .\n{self.pack}")
        for number, server in enumerate(self.servers):
            self.set_up_released(number, server)
        self.await_readiness()

        load = self.start_load("systemd_move_over")
        for number, server in enumerate(self.servers):
            server.shell("systemctl stop orders; rm -r /etc/orders/secrets")
            self.set_up(number, server)
            self.await_readiness()
        load.finish()

        # Each must be able to write the archive.
        for number in range(3):
            until(partial(self.operator.run, f"orders members lead {number}"))
            self.start_load(f"systemd_lead_{number}").finish()

    def set_up_released(self, number: int, server: Machine) -> None:
        """That release let each machine choose the id of the user."""
        operator = copy_released_files(server)
        server.copy_program("orders-released")
        server.receive(f"docker exec {self.desk.container} tar -c -C {DEPLOY} secrets", "tar -x -C /released")
        operator.edit("systemd/orders.env", "ORDERS_ID=0", f"ORDERS_ID={number}")
        operator.edit("systemd/orders.env", "https://provider.example", self.provider)
        operator.run(f"""
            useradd --system --uid {900 + number} --user-group orders
            install /opt/check/orders /usr/local/bin
            install -D -m 644 -t /usr/local/share/orders server.toml
            install -D -m 644 -t /etc/orders systemd/orders.env
            install -D -m 640 -g orders -t /etc/orders/secrets secrets/*
            install -m 644 -t /etc/systemd/system systemd/orders.service
            systemctl enable --now orders""")

    def set_up(self, number: int, server: Machine) -> None:
        server.receive(f"docker exec {self.desk.container} cat {DEPLOY}/orders.tar", "tar -x -C /root")
        operator = Operator(server, "/root")
        operator.edit("systemd/orders.env", "ORDERS_ID=0", f"ORDERS_ID={number}")
        operator.edit("systemd/orders.env", "https://provider.example", self.provider)
        operator.run(self.install)

        # A misspelt setting is only a warning.
        self.assertEqual(server.shell("systemd-analyze verify orders.service 2>&1"), "")

    def await_readiness(self) -> None:
        until(lambda: self.operator.run("curl -fsS --fail-early --cacert secrets/ca.crt 'https://orders-[0-2]:8400/readyz'"))

    def restart_and_kill(self) -> None:
        for name, command in [("systemd_restart", "systemctl restart orders"), ("systemd_kill", "pkill -KILL -x orders")]:
            load = self.start_load(name)
            for server in self.servers:
                server.shell(command)
                load.await_progress()
                self.await_readiness()
            load.finish()

    def lose_all_disks(self) -> None:
        load = self.start_load("systemd_restore")
        disaster = time.time()
        for command in ["pkill -STOP -x orders", "systemctl stop --no-block orders; pkill -KILL -x orders || true"]:
            for server in self.servers:
                server.shell(command)

        line = newest_line(self.servers[0].shell("orders archive list --from /var/lib/orders-archive"))
        for server in self.servers:
            Operator(server, "/root").run(self.restore, LINE=line)

        self.await_readiness()
        with self.assertRaisesRegex(AssertionError, "exited with 1:\nactive"):
            Operator(self.servers[0], "/root").run(self.restore, LINE=line)

        self.operator.run(blocks("docs/recovery.md", "All disks are gone")[1])
        load.finish(disaster - 2)

    def check_final_exits(self) -> None:
        """Neither a removed replica nor one with wrong settings is restarted."""
        state = "systemctl show orders -p SubState -p ExecMainStatus"
        self.operator.run("orders members remove 2")
        until(lambda: self.servers[2].shell(state).split() == ["ExecMainStatus=0", "SubState=dead"])

        self.servers[2].shell("echo ORDERS_ID=two >>/etc/orders/orders.env; systemctl start orders")
        until(lambda: self.servers[2].shell(state).split() == ["ExecMainStatus=2", "SubState=failed"])

    def start_load(self, name: str) -> Load:
        gateways = ",".join(f"{host}:8080" for host in HOSTS)
        secrets = f"--ca {DEPLOY}/secrets/ca.crt --token {DEPLOY}/secrets/staff.token"
        return Load(self.desk, name, f"shop.py --gateways {gateways} {secrets} --provider {self.provider}")
