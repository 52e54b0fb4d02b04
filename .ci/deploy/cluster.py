"""A real API server with its controllers, and a stand-in for the kubelet."""

import base64
import json
import os
import secrets
from pathlib import Path
from typing import Any

from sandbox import Container, Site, instruction, run, until

CONTROLLERS = "statefulset,job,serviceaccount,pvc-protection,garbagecollector,disruption"


def get(*words: str) -> Any:
    return json.loads(run("kubectl", "get", "-o", "json", *words))


def start_control_plane(site: Site) -> None:
    token = secrets.token_hex()
    (site.directory / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
    run("openssl", "genrsa", "-out", site.directory / "accounts.key")

    os.environ["KUBECONFIG"] = str(site.directory / "kubeconfig")
    os.environ["KUBECACHEDIR"] = str(site.directory / "cache")
    site.start("etcd", ["etcd", "--unsafe-no-fsync"])
    flags = """--etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1 --advertise-address=10.77.0.1 --cert-dir=.
        --token-auth-file=tokens.csv --service-cluster-ip-range=10.78.0.0/24 --service-account-issuer=check
        --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key"""
    site.start("api", ["kube-apiserver", *flags.split()])

    site.shell(f"""
        kubectl config set-cluster check --server=https://127.0.0.1:6443 --certificate-authority=../apiserver.crt
        kubectl config set-credentials admin --token={token}
        kubectl config set-context check --cluster=check --user=admin --namespace=shop
        kubectl config use-context check""")
    until(lambda: run("kubectl", "get", "--raw", "/readyz"))

    flags = f"--kubeconfig=kubeconfig --leader-elect=false --secure-port=0 --controllers={CONTROLLERS}"
    site.start("controllers", ["kube-controller-manager", *flags.split()])
    site.shell("kubectl create namespace shop; kubectl label namespace shop pod-security.kubernetes.io/enforce=restricted")
    until(lambda: get("serviceaccount", "default"))


class Pod:
    """The only container of a pod that the API server has admitted."""

    def __init__(self, site: Site, image: Path, selector: str) -> None:
        until(lambda: get("pods", "-l", selector)["items"])
        [pod] = get("pods", "-l", selector)["items"]
        [self.spec] = pod["spec"]["containers"]
        self.command: list[str] = self.spec.get("command", json.loads(instruction("ENTRYPOINT"))) + self.spec.get("args", [])

        security = pod["spec"]["securityContext"]
        group = security.get("fsGroup")
        volumes = {volume["name"]: make_volume(site, volume, group) for volume in pod["spec"]["volumes"]}
        mounts = [(volumes[mount["name"]], mount["mountPath"], mount.get("readOnly", False)) for mount in self.spec["volumeMounts"]]
        groups = [group] if group else []
        self.container = Container(
            pod["metadata"]["name"], image, security["runAsUser"], groups, instruction("WORKDIR"), self.environment(), mounts
        )

    def environment(self) -> dict[str, str]:
        variables = {}
        for source in self.spec.get("envFrom", []):
            variables.update(get("configmap", source["configMapRef"]["name"])["data"])
        for variable in self.spec.get("env", []):
            secret = variable.get("valueFrom", {}).get("secretKeyRef")
            variables[variable["name"]] = read_secret(secret["name"])[secret["key"]] if secret else variable.get("value", "")
        return variables

    def await_probe(self, name: str) -> None:
        until(lambda: self.probe(name))

    def passes(self, name: str) -> bool:
        try:
            return bool(self.probe(name))
        except AssertionError:
            return False

    def probe(self, name: str) -> str:
        """A kubelet uses the pod's address, and checks no certificate."""
        probe = self.spec[name]["httpGet"]
        url = f"{probe['scheme']}://{self.container.name}:{probe['port']}{probe['path']}"
        return self.container.run("curl", "-sSk", "--fail-with-body", "-m", str(self.spec[name]["timeoutSeconds"]), url)


def read_secret(name: str) -> dict[str, str]:
    return {key: base64.b64decode(value).decode() for key, value in get("secret", name)["data"].items()}


def make_volume(site: Site, volume: Any, group: int | None) -> Path:
    """A volume belongs to root. Only an `fsGroup` opens it to the pod's user."""
    claim = volume.get("persistentVolumeClaim")
    name: str = get("pvc", claim["claimName"])["metadata"]["uid"] if claim else secrets.token_hex(8)
    path = site.directory / name
    path.mkdir(exist_ok=True)
    if group:
        os.chown(path, 0, group)
        path.chmod(0o2775)

    if secret := volume.get("secret"):
        values = read_secret(secret["secretName"])
        for item in secret.get("items", [{"key": key, "path": key} for key in values]):
            (path / item["path"]).write_text(values[item["key"]])
            (path / item["path"]).chmod(secret["defaultMode"])
    return path
