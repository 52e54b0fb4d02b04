"""Routes to the pods of other nodes, and the ingress rules of network policies, for which there is no packaged plugin."""

import json
from pathlib import Path
from typing import Any

from node import NAME, Api, run


def selects(selector: Any, item: Any) -> bool:
    assert selector.keys() <= {"matchLabels"}, f"this stand-in cannot enforce {selector}"
    return bool(selector.get("matchLabels", {}).items() <= item["metadata"].get("labels", {}).items())


class Network:
    def __init__(self, api: Api) -> None:
        self.api = api
        self.script = ""

    def update(self) -> None:
        self.pods = [pod for pod in self.api.items("pods") if "podIP" in pod["status"]]
        self.namespaces = {namespace["metadata"]["name"]: namespace for namespace in self.api.items("namespaces")}
        policies = self.api.items("networkpolicies", "apis/networking.k8s.io/v1")

        # Packets from the node itself, such as probes, do not pass this hook.
        rules = "\n".join(rule for pod in self.pods if pod["spec"]["nodeName"] == NAME for rule in self.rules_for(pod, policies))
        chain = f"chain ingress {{ type filter hook forward priority -1\n ct state established,related accept\n {rules}\n }}"
        firewall = f"nft -f - <<END\ntable ip policies\ndelete table ip policies\ntable ip policies {{\n {chain}\n }}\nEND"

        script = "\n".join([*map(self.connect, self.api.items("nodes")), firewall])
        if script != self.script:
            run(script)
            self.script = script

    def connect(self, node: Any) -> str:
        """Returns the command that makes the pods of a node reachable."""
        subnet = node["spec"].get("podCIDR")
        if not subnet:
            return ""
        if node["metadata"]["name"] != NAME:
            return f"ip route replace {subnet} via {node['status']['addresses'][0]['address']}"

        addresses = {"type": "host-local", "subnet": subnet, "routes": [{"dst": "0.0.0.0/0"}]}
        plugins = {"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": addresses}]}
        file = Path("/etc/cni/net.d/pods.conflist")
        return f"test -e {file} || {{ mkdir -p {file.parent}; echo '{json.dumps(plugins)}' >{file}; }}"

    def rules_for(self, pod: Any, policies: list[Any]) -> list[str]:
        namespace = pod["metadata"]["namespace"]
        own = [policy["spec"] for policy in policies if policy["metadata"]["namespace"] == namespace]
        own = [policy for policy in own if selects(policy["podSelector"], pod)]
        if not own:
            return []

        target = f"ip daddr {pod['status']['podIP']}"
        accepted = [
            f"{target} ip saddr {source} tcp dport {port['port']} accept"
            for policy in own
            for rule in policy["ingress"]
            for port in rule["ports"]
            for source in self.sources(rule, namespace)
        ]
        return [*accepted, f"{target} drop"]

    def sources(self, rule: Any, namespace: str) -> list[str]:
        if "from" not in rule:
            return ["0.0.0.0/0"]
        return [pod["status"]["podIP"] for pod in self.pods if any(self.is_peer(pod, peer, namespace) for peer in rule["from"])]

    def is_peer(self, pod: Any, peer: Any, namespace: str) -> bool:
        assert "ipBlock" not in peer, f"this stand-in cannot enforce {peer}"
        namespaces = peer.get("namespaceSelector", {"matchLabels": {"kubernetes.io/metadata.name": namespace}})
        return selects(namespaces, self.namespaces[pod["metadata"]["namespace"]]) and selects(peer.get("podSelector", {}), pod)
