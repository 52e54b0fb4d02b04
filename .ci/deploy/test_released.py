"""Moves a group that was installed with the files and the binary of 0.1.6 to today's, under load."""

import time

from manual import blocks
from outside import SECRET_KEY
from scenario import DEPLOY, PODS, OnKubernetes, copy_released_files

# As in that release's manual.
INSTALL = """
kubectl create namespace shop
kubectl config set-context --current --namespace shop
./make-tokens
./make-certificate orders-api orders-api.shop orders-0.orders orders-1.orders orders-2.orders
kubectl create secret generic orders --from-file=secrets
kubectl apply -k kubernetes
kubernetes/roll
"""


class Released(OnKubernetes):
    @classmethod
    def setUpClass(cls) -> None:
        cls.start_cluster(["orders", "orders-released"])
        operator = copy_released_files(cls.cluster.control)
        operator.edit("kubernetes/settings.yaml", "https://provider.example", cls.provider)
        operator.edit("kubernetes/kustomization.yaml", "newName: orders,", "newName: orders-released,")
        operator.run(f"{INSTALL}\nmv secrets ca {DEPLOY}")

    def test_move_over(self) -> None:
        load = self.start_load("move_over")
        with self.assertRaisesRegex(AssertionError, "nothing to restore"):
            self.follow("Restore")

        deploy, remove_the_rest = blocks("docs/older-releases.md", "The deployment files of 0.1.6")
        self.operator.edit("bucket.env", SECRET_KEY, "wrong")
        with self.assertRaisesRegex(AssertionError, "cannot list its archive"):
            self.operator.run(f"export PATIENCE=40\n{deploy}")
        images = [pod["spec"]["containers"][0]["image"] for pod in self.cluster.get("pods -l app=orders")["items"]]
        self.assertEqual(images.count("orders:local"), 1)

        self.operator.edit("bucket.env", "wrong", SECRET_KEY)
        self.operator.run(f"kubectl rollout restart statefulset orders\n{deploy}")
        self.operator.run(remove_the_rest)
        self.assertEqual(load.finish()["refusals"], {})
        self.assertNotIn("staff.token", self.cluster.get("secret orders")["data"])

        # The archive must have the orders from before its start too.
        disaster = time.time()
        self.destroy_volumes(PODS)
        self.restore()
        self.operator.run(blocks("docs/recovery.md", "All disks are gone")[1])
        self.follow("Restore", -1)
        self.assertEqual(load.judge(disaster)["forgotten"], 0)
