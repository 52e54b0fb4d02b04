"""Stand-ins for the kubelet and for a Service, which stop and route to pods with the delays of real ones."""

import json
import subprocess
import threading
import time
from pathlib import Path
from typing import Any

from cluster import Pod, get
from sandbox import Site, run

# How long after a pod's deletion the proxies of a busy cluster still send it new connections.
ROUTING_DELAY = 3.0


class Kubelet(threading.Thread):
    """Runs one pod of the StatefulSet, and each of its successors."""

    def __init__(self, site: Site, image: Path, name: str) -> None:
        super().__init__(name=name, daemon=True)
        self.site = site
        self.image = image
        self.is_over = threading.Event()
        # The Service sends connections here until this time.
        self.routed_until = 0.0
        self.starts = 0

    def run(self) -> None:
        while not self.is_over.is_set():
            pod = Pod(self.site, self.image, f"statefulset.kubernetes.io/pod-name={self.name}")
            self.bind()
            # An image with this tag stands for a release that does not start.
            if not pod.spec["image"].endswith(":broken"):
                self.site.start(self.name, pod.container.wrap(pod.command))
            self.starts += 1

            if deleted := self.watch(pod):
                self.terminate(pod, deleted["metadata"]["deletionGracePeriodSeconds"])

    def bind(self) -> None:
        """The API server deletes a pod at once unless it has a node."""
        file = self.site.directory / f"{self.name}-binding.json"
        file.write_text(json.dumps({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": self.name}, "target": {"name": self.name}}))
        run("kubectl", "create", "-f", file)

    def watch(self, pod: Pod) -> Any:
        """Reports the pod's readiness, and returns the pod once it is deleted."""
        probe = pod.spec["readinessProbe"]
        reported = None
        failures = 0

        while not self.is_over.wait(probe["periodSeconds"]):
            current = get("pod", self.name)
            if "deletionTimestamp" in current["metadata"]:
                return current

            failures = 0 if pod.passes("readinessProbe") else failures + 1
            is_ready = failures == 0 or (bool(reported) and failures < probe["failureThreshold"])
            if is_ready != reported:
                self.report(is_ready)
                reported = is_ready
        return None

    def report(self, is_ready: bool) -> None:
        self.routed_until = float("inf") if is_ready else 0.0
        status = {"phase": "Running", "conditions": [{"type": "Ready", "status": str(is_ready)}]}
        run("kubectl", "patch", "pod", self.name, "--subresource=status", "--type=merge", "-p", json.dumps({"status": status}))

    def terminate(self, pod: Pod, grace_seconds: int) -> None:
        """The hook and the signal do not wait for the proxies, and share the grace period."""
        start = time.monotonic()
        self.routed_until = min(self.routed_until, start + ROUTING_DELAY)

        if process := self.site.processes.get(self.name):
            if hook := pod.spec.get("lifecycle", {}).get("preStop"):
                pod.container.run(*hook["exec"]["command"])
            subprocess.run(["pkill", "-TERM", "-g", str(process.pid), "-x", "orders"], check=True)
            process.wait(start + grace_seconds - time.monotonic())
            self.site.kill(self.name)

        run("kubectl", "delete", "pod", self.name, "--grace-period=0", "--force")

    def is_routed(self) -> bool:
        return time.monotonic() < self.routed_until
