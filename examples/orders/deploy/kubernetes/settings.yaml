# Edit this file, and keep it: it belongs to one group. A pod reads it when it starts.
apiVersion: v1
kind: ConfigMap
metadata: { name: orders }
data:
  ORDERS_PROVIDER_URL: https://provider.example
  ORDERS_PEER: 0=orders-0.orders:7400,1=orders-1.orders:7400,2=orders-2.orders:7400
  ORDERS_AUTO_REPLACE: "true"
  # A restore prints a new one.
  ORDERS_CLUSTER_ID: "1"
  # Set it to "true" once the group has formed. Otherwise three empty volumes found an empty shop.
  ORDERS_NO_NEW_GROUP: "false"
