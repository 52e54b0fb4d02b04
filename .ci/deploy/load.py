"""Runs callers on a machine, has their books judged, and reports what they have seen."""

import json
import time
from typing import Any

from machines import LOGS, Machine, until
from manual import Operator


def report(line: str) -> None:
    with open(LOGS / "report.txt", "a") as file:
        print(line, file=file)


class Load:
    """`program` is machine/shop.py or machine/bank.py, with its options."""

    def __init__(self, machine: Machine, name: str, program: str) -> None:
        self.machine = machine
        self.name = name
        self.command = f"python3 /opt/check/{program} --name {name}"

        machine.shell(f"{self.command} prepare; touch /var/{name}.jsonl")
        machine.start(f"load-{name}", f"-p Restart=no {self.command} call")
        self.await_progress()

    def count(self) -> int:
        return int(self.machine.shell(f"wc -l </var/{self.name}.jsonl"))

    def await_progress(self, more: int = 100) -> None:
        goal = self.count() + more
        until(lambda: self.count() >= goal)

    def judge(self, may_forget_after: float | None = None) -> Any:
        """Fails if the books are wrong. A disaster may take requests that have moved no money, if they came after this time."""
        option = f"--may-forget-after {may_forget_after or time.time()}"
        return json.loads(self.machine.shell(f"{self.command} {option} judge"))

    def stop(self) -> None:
        self.await_progress()
        self.machine.shell(f"systemctl stop load-{self.name}; ! systemctl is-failed load-{self.name}")

    def finish(self, may_forget_after: float | None = None) -> Any:
        """Returns the figures of the judge."""
        self.stop()

        figures = self.judge(may_forget_after)
        report(f"{self.name}: {json.dumps(figures)}")
        return figures

    def finish_after_rewind(self, moment: float, operator: Operator) -> str:
        """A lost order of the shop that had no step asks once its customer has placed it again. Returns what the answer printed."""
        self.stop()
        losses = json.loads(self.machine.shell(f"{self.command} --may-forget-after {moment} repeat"))
        answered = operator.run("orders workflows answer catch-up --status stuck --yes")

        report(f"{self.name}: {json.dumps(self.judge() | losses)}")
        return answered
