"""The API server and the commands of one node."""

import base64
import json
import socket
import ssl
import subprocess
from http.client import HTTPSConnection
from typing import Any

NAME = socket.gethostname()


def run(script: str, stdin: str = "") -> None:
    subprocess.run(["sh", "-ec", script], input=stdin, text=True, check=True)


class Api:
    def __init__(self) -> None:
        config = json.loads(subprocess.check_output("kubectl --kubeconfig /root/.kube/config config view --raw -o json".split()))
        cluster = config["clusters"][0]["cluster"]
        self.token = config["users"][0]["user"]["token"]

        tls = ssl.create_default_context(cadata=base64.b64decode(cluster["certificate-authority-data"]).decode())
        self.connection = HTTPSConnection(cluster["server"].removeprefix("https://"), context=tls, timeout=10)

    def send(self, method: str, path: str, body: object = None) -> Any:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        self.connection.request(method, path, json.dumps(body) if body else None, headers)

        response = self.connection.getresponse()
        answer = json.load(response)
        assert response.status < 300, answer
        return answer

    def items(self, resource: str, group: str = "api/v1") -> list[Any]:
        # Version 0 is served from the cache, and spares etcd.
        return list(self.send("GET", f"/{group}/{resource}?resourceVersion=0")["items"])
