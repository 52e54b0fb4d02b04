# Edit this file, and keep it: it belongs to one group.
namespace: west
resources: [../group]
patches:
  - patch: |
      apiVersion: v1
      kind: ConfigMap
      metadata: { name: orders }
      data:
        # Each group has its own.
        ORDERS_CLUSTER_ID: "2"
