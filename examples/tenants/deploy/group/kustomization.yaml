# What all groups share. The objects keep the name `orders`, so the script `roll` works unchanged.
resources: [../../../orders/deploy/kubernetes, ../table]
components: [../image]
patches:
  - path: servers.yaml
  - target: { kind: ConfigMap, name: orders }
    patch: |
      - { op: remove, path: /data/ORDERS_PROVIDER_URL }
  - target: { kind: CronJob, name: orders-backup }
    patch: |
      - { op: replace, path: /spec/jobTemplate/spec/template/spec/containers/0/env/0/name, value: TENANTS_ADMIN }
