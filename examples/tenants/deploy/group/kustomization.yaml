# What all groups share. This is an overlay of the order service's manifests, as any service of yours would be.
resources: [../../../orders/deploy/kubernetes, ../table, network.yaml]
components: [../image]
patches: [{ path: servers.yaml }]

configMapGenerator:
  - name: orders
    literals:
      # Each group's archive is a folder of this one, with the name of its namespace.
      - ARCHIVES=s3://YOUR-BUCKET/tenants
      - TENANTS_PEER=0=orders-0.orders:7400,1=orders-1.orders:7400,2=orders-2.orders:7400
      - TENANTS_TABLE=/etc/table/table.toml
      # The sagas of all groups call this port, with one secret.
      - TENANTS_CLIENTS=0.0.0.0:7500
      - TENANTS_CLIENT_SECRET_FILE=secrets/groups.secret
      - TENANTS_GROUPS_SECRET_FILE=secrets/groups.secret
