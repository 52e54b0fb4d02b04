"""The order service on a cluster, with the steps that several scenarios take."""

import json
import re
import unittest
from collections.abc import Callable
from datetime import UTC, datetime

from cluster import Cluster
from load import Load
from machines import REPOSITORY, Machine, Site, until
from manual import Operator, blocks
from outside import BUCKET, start_bucket, start_provider

PAGE = "docs/kubernetes.md"
DEPLOY = "/examples/orders/deploy"
PODS = ["orders-0", "orders-1", "orders-2"]


def copy_released_files(machine: Machine) -> Operator:
    """Returns a shell in the deployment files of 0.1.6."""
    machine.shell("mkdir /released")
    machine.receive(f"git -C '{REPOSITORY}' archive bce76742:examples/orders/deploy", "tar -x -C /released")
    return Operator(machine, "/released")


def newest_line(listing: str) -> str:
    """Chooses from the output of `archive list`."""
    lines = re.findall(r"^line (\w+)", listing, re.MULTILINE)
    assert lines, listing
    return str(lines[-1])


def timestamp(moment: float) -> str:
    return datetime.fromtimestamp(moment, UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def restore(operator: Operator, steps: list[str], archive: str, moment: float | None = None) -> None:
    """Takes the blocks of the manual's section, without the first, which empties the volumes, and the last."""
    _empty, look, start, _finish = steps
    line = newest_line(until(lambda: operator.run(look)))
    operator.run(start, FROM=f"s3://{BUCKET}/{archive}/{line}", UNTIL=timestamp(moment) if moment else "")


def answer_questions(workflows: Callable[[str], str], name: str, choice: str) -> None:
    """Answers each saga that asks and has no record to catch up with. `workflows` runs that command."""
    for workflow in json.loads(workflows("attention --json"))["workflows"]:
        timeline = workflows(f"show {name} {workflow['key']}")
        question = re.search(r"question (\d+):", timeline)
        if question and "catch-up" not in timeline:
            workflows(f"answer {name} {workflow['key']} {question[1]} {choice}")


class OnKubernetes(unittest.TestCase):
    cluster: Cluster
    operator: Operator
    provider: str

    @classmethod
    def start_cluster(cls, images: list[str]) -> None:
        """Leaves the files as a user has them before the first command."""
        cls.cluster = Cluster(cls.enterClassContext(Site(cls.__name__)), images)
        control = cls.cluster.control
        control.copy_examples()
        cls.provider = start_provider(control)

        cls.operator = Operator(control, DEPLOY, blocks(PAGE, "Install")[1])
        control.write(f"{DEPLOY}/bucket.env", start_bucket(control))
        cls.operator.edit("kustomization.yaml", "YOUR-BUCKET", BUCKET)
        cls.operator.edit("kustomization.yaml", "https://provider.example", cls.provider)

    def follow(self, heading: str, index: int = 0, **variables: str) -> str:
        return self.operator.run(blocks(PAGE, heading)[index], **variables)

    def start_load(self, name: str) -> Load:
        secrets = f"--ca {DEPLOY}/secrets/ca.crt --token {DEPLOY}/secrets/staff.token"
        return Load(self.cluster.control, name, f"shop.py --gateways orders-api.shop {secrets} --provider {self.provider}")

    def admin(self, pod: str, path: str) -> str:
        return self.cluster.control.shell(f"kubectl exec {pod} -- curl -fsS --cacert secrets/ca.crt https://localhost:8400/{path}")

    def primary(self) -> str:
        return until(lambda: next((pod for pod in PODS if re.search(r"^vsr_is_primary\S* 1", self.admin(pod, "metrics"), re.M)), ""))

    def node_of(self, pod: str) -> Machine:
        return self.cluster.node_of("shop", pod)

    def await_fault_tolerance(self) -> None:
        self.operator.run("kubernetes/roll")
        until(lambda: json.loads(self.admin(self.primary(), "status"))["fault_tolerance"]["failures"] == 1)

    def restore(self, moment: float | None = None) -> None:
        volumes = [claim["spec"]["volumeName"] for claim in self.cluster.get("pvc -l app=orders")["items"]]
        self.follow("Restore")
        restore(self.operator, blocks(PAGE, "Restore"), "orders", moment)

        self.assertEqual([self.cluster.get(f"pv {volume}")["status"]["phase"] for volume in volumes], ["Released"] * 3)

    def destroy_volumes(self, pods: list[str]) -> None:
        """The processes stop first, so that none archives its last writes. The volumes stay unusable."""
        nodes = [self.node_of(pod) for pod in pods]
        claims = [self.cluster.get(f"pvc data-{pod}")["spec"]["volumeName"] for pod in pods]
        for node in nodes:
            node.shell("pkill -STOP -x orders")
        for node, volume in zip(nodes, claims, strict=True):
            node.shell(f"rm -rf /var/volumes/{volume}/*; chattr +i /var/volumes/{volume}; pkill -KILL -x orders")

        # The scripts refuse to act on a pod that Kubernetes still takes for ready.
        self.operator.run(f"kubectl wait pod {' '.join(pods)} --for=condition=Ready=false")
