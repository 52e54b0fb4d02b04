# All that belongs to one group on Kubernetes. Edit this file, and keep it.
resources: [kubernetes]
images: [{ name: orders, newName: orders, newTag: local }]

# A program reads the variables that start with its own name.
configMapGenerator:
  - name: orders
    literals:
      - ORDERS_PEER=0=orders-0.orders:7400,1=orders-1.orders:7400,2=orders-2.orders:7400
      - ORDERS_CLUSTER_ID=1
      - ORDERS_ARCHIVE=s3://YOUR-BUCKET/orders
      - ORDERS_PROVIDER_URL=https://provider.example

patches:
  - target: { kind: StatefulSet }
    patch: |
      # The size of each volume.
      - { op: replace, path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage, value: 10Gi }
      # Only if the pods cannot spread evenly over the zones of all nodes:
      # - { op: remove, path: /spec/template/spec/topologySpreadConstraints }
