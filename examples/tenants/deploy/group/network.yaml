# A client may send any operation, so only the servers of the groups may reach the client port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: groups }
spec:
  podSelector: { matchLabels: { app: orders } }
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 7500 }]
      from:
        - namespaceSelector: { matchLabels: { vsr/tenants: "true" } }
          podSelector: { matchLabels: { app: orders } }
