"""What a group talks to: the provider, an S3 server, a collector of traces, and Prometheus."""

import json
from typing import Any

from cluster import Cluster
from machines import REPOSITORY, Machine, until
from manual import blocks

BUCKET = "archives"
ACCESS_KEY = "ACCESSKEYOFTHESHOP"
SECRET_KEY = "secret-key-of-the-shop"


def start_provider(machine: Machine) -> str:
    """Returns its URL."""
    machine.copy_program("orders")
    machine.start("provider", "/opt/check/orders mock --listen 0.0.0.0:3200")
    return f"http://{machine.address}:3200"


def start_bucket(machine: Machine) -> str:
    """Returns the content of `bucket.env`."""
    credentials = {"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}
    user = {"name": "shop", "actions": ["Read", "Write", "List"], "credentials": [credentials]}
    machine.write("/var/bucket/users.json", json.dumps({"identities": [user]}))
    machine.start(
        "bucket",
        f"""weed server -dir=/var/bucket -ip={machine.address} -master.telemetry=false -master.volumeSizeLimitMB=100
        -volume.port=8180 -volume.max=30 -volume.minFreeSpace=0 -s3 -s3.config=/var/bucket/users.json -s3.port.iceberg=0""",
    )

    # The first object creates the bucket.
    until(lambda: machine.shell(f"curl -fsS -X PUT -d ready {machine.address}:8888/buckets/{BUCKET}/ready"))
    return f"AWS_ENDPOINT_URL=http://{machine.address}:8333\nAWS_ACCESS_KEY_ID={ACCESS_KEY}\nAWS_SECRET_ACCESS_KEY={SECRET_KEY}\n"


class Prometheus:
    """Runs in its own namespace, with the supplied settings and rules."""

    def __init__(self, cluster: Cluster, ca_file: str) -> None:
        self.control = cluster.control
        self.control.copy_in(REPOSITORY / "docs/monitoring/alerts.yml", "/opt/check")
        self.control.shell(f"""
            kubectl create namespace monitoring
            kubectl create clusterrole pods --verb=list,watch --resource=pods
            kubectl create clusterrolebinding prometheus --clusterrole=pods --serviceaccount=monitoring:default
            kubectl -n monitoring create configmap settings --from-file=/opt/check/alerts.yml --from-file={ca_file} \
                --from-file=/examples/orders/deploy/kubernetes/prometheus.yml""")
        until(lambda: self.control.shell("kubectl apply -f /opt/check/prometheus.yaml"))
        self.address: str = until(lambda: cluster.get("pod -n monitoring prometheus")["status"].get("podIP"))

    def admit(self) -> None:
        self.control.shell(blocks("docs/kubernetes.md", "Monitor")[0])

    def ask(self, path: str) -> Any:
        return json.loads(self.control.shell(f"curl -fsS {self.address}:9090/api/v1/{path}"))["data"]

    def targets(self) -> list[str]:
        """Returns the health of each: `up`, `down` or `unknown`."""
        return [target["health"] for target in self.ask("targets")["activeTargets"]]

    def firing(self, group: str) -> set[str]:
        """Returns the names of the firing alerts whose summary names this group."""
        alerts = [alert for alert in self.ask("alerts")["alerts"] if alert["state"] == "firing"]
        return {alert["labels"]["alertname"] for alert in alerts if alert["annotations"]["summary"].startswith(f"{group}: ")}

    def await_alerts(self, group: str, *names: str) -> None:
        def all_fire() -> bool:
            firing = self.firing(group)
            assert firing >= set(names), f"{names} should fire for {group}, but only {firing} do"
            return True

        until(all_fire, 300)

    def await_silence(self, group: str, *names: str) -> None:
        until(lambda: self.firing(group).isdisjoint(names), 300)
