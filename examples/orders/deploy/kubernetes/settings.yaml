# Edit this file, and keep it: it belongs to one group. A pod reads it when it starts.
apiVersion: v1
kind: ConfigMap
metadata: { name: orders }
data:
  ORDERS_PROVIDER_URL: https://provider.example
  ORDERS_PEER: 0=orders-0.orders:7400,1=orders-1.orders:7400,2=orders-2.orders:7400
  # It keeps the id the same when the list of peers changes.
  ORDERS_CLUSTER_ID: "1"
