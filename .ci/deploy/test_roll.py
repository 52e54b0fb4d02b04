"""Runs `roll` against a stand-in for kubectl, for the races that a cluster shows only by chance."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from machines import REPOSITORY

# It allows every eviction, as the disruption budget does when the last pod has become ready just after the listing.
KUBECTL = """#!/bin/sh
case $* in
*.spec.replicas*) echo 3 ;;
*updateRevision*) echo new ;;
*'get pods'*) echo "$LISTING" ;;
*eviction*) cat ;;
esac
"""


class Roll(unittest.TestCase):
    def replaced(self, *listing: str) -> set[str]:
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        kubectl = directory / "kubectl"
        kubectl.write_text(KUBECTL)
        kubectl.chmod(0o755)

        # The listing never changes, so the script's first pause ends it.
        sleep = directory / "sleep"
        sleep.write_text("#!/bin/sh\nexit 7\n")
        sleep.chmod(0o755)

        environment = {"PATH": f"{directory}:{os.environ['PATH']}", "LISTING": "\n".join(listing)}
        roll = REPOSITORY / "examples/orders/deploy/kubernetes/roll"
        done = subprocess.run([roll], env=environment, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 7, done.stderr)
        return {line.removeprefix("replacing ") for line in done.stdout.splitlines()}

    def test_the_next_pod_goes_once_all_are_ready(self) -> None:
        self.assertEqual(self.replaced("orders-0 new True", "orders-1 old True", "orders-2 old True"), {"orders-1"})

    def test_ready_pods_wait_for_a_new_one(self) -> None:
        self.assertEqual(self.replaced("orders-0 new False", "orders-1 old True", "orders-2 old True"), set())

    def test_ready_pods_wait_for_a_missing_one(self) -> None:
        self.assertEqual(self.replaced("orders-1 old True", "orders-2 old True"), set())

    def test_a_broken_pod_goes_first(self) -> None:
        self.assertEqual(self.replaced("orders-0 old True", "orders-1 broken False", "orders-2 old True"), {"orders-1"})
