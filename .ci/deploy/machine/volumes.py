"""Creates, enlarges and deletes the volumes of one node. Each is an XFS file system in a sparse file."""

from typing import Any

from node import NAME, Api, run

DIRECTORY = "/var/volumes"


class Volumes:
    def __init__(self, api: Api) -> None:
        self.api = api
        # A container has only the devices that existed at its start.
        run(f"mkdir -p {DIRECTORY}; for n in $(seq 0 255); do test -e /dev/loop$n || mknod /dev/loop$n b 7 $n; done")

    def update(self) -> None:
        volumes = {volume["metadata"]["name"]: volume for volume in self.api.items("persistentvolumes")}

        for claim in self.api.items("persistentvolumeclaims"):
            if claim["metadata"].get("annotations", {}).get("volume.kubernetes.io/selected-node") != NAME:
                continue
            name = f"{NAME}-{claim['metadata']['uid']}"
            size = claim["spec"]["resources"]["requests"]["storage"]
            if name not in volumes:
                self.create(name, size, claim)
            elif volumes[name]["spec"]["capacity"]["storage"] != size:
                self.enlarge(name, size, claim)

        for name, volume in volumes.items():
            is_unwanted = volume["status"]["phase"] == "Released" and volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete"
            if is_unwanted and name.startswith(NAME) and "deletionTimestamp" not in volume["metadata"]:
                run(f"! mountpoint -q {DIRECTORY}/{name} || umount {DIRECTORY}/{name}; rm -rf {DIRECTORY}/{name}*")
                self.api.send("DELETE", f"/api/v1/persistentvolumes/{name}")

    def create(self, name: str, size: str, claim: Any) -> None:
        path = f"{DIRECTORY}/{name}"
        run(f"test -e {path} || {{ truncate -s {size}B {path}.img; mkfs.xfs -q {path}.img; mount --mkdir -o loop {path}.img {path}; }}")

        this_node = {"key": "kubernetes.io/hostname", "operator": "In", "values": [NAME]}
        spec = {
            "accessModes": claim["spec"]["accessModes"],
            "capacity": {"storage": size},
            "claimRef": {field: claim["metadata"][field] for field in ["namespace", "name", "uid"]},
            "local": {"path": path},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [this_node]}]}},
            "persistentVolumeReclaimPolicy": "Delete",
            "storageClassName": claim["spec"]["storageClassName"],
        }
        metadata = {"name": name, "annotations": {"pv.kubernetes.io/provisioned-by": "vsr-check/local"}}
        self.api.send("POST", "/api/v1/persistentvolumes", {"metadata": metadata, "spec": spec})

    def enlarge(self, name: str, size: str, claim: Any) -> None:
        path = f"{DIRECTORY}/{name}"
        run(f"truncate -s {size}B {path}.img; losetup -c $(findmnt -no SOURCE {path}); xfs_growfs {path}")

        capacity = {"capacity": {"storage": size}}
        self.api.send("PATCH", f"/api/v1/persistentvolumes/{name}", {"spec": capacity})
        claims = f"/api/v1/namespaces/{claim['metadata']['namespace']}/persistentvolumeclaims"
        self.api.send("PATCH", f"{claims}/{claim['metadata']['name']}/status", {"status": capacity})
