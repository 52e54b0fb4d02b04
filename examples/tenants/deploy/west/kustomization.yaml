# Edit this file, and keep it: it belongs to one group. Each group has its own namespace and cluster id.
namespace: west
resources: [../group]
configMapGenerator: [{ name: orders, behavior: merge, literals: [TENANTS_CLUSTER_ID=2] }]
