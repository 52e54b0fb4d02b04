# Who may connect to the servers. A kubelet's probes and `kubectl port-forward` always may.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: orders }
spec:
  podSelector: { matchLabels: { app: orders } }
  policyTypes: [Ingress]
  ingress:
    # The gateway checks its callers' tokens.
    - ports: [{ port: 8080 }]

    - ports: [{ port: 7400 }]
      from:
        - podSelector: { matchLabels: { app: orders } }
        - podSelector: { matchLabels: { app: orders-force } }

    # The metrics and the live page need no token.
    - ports: [{ port: 8400 }]
      from:
        - podSelector: {}
        - namespaceSelector: { matchLabels: { vsr/monitoring: "true" } }
