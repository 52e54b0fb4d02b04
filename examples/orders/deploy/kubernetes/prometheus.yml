# Scrapes the groups of all namespaces. Prometheus must be allowed to list and watch pods.
# It needs two more files in this directory: docs/monitoring/alerts.yml, and the `ca.crt` of all groups, joined into one.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: vsr
    kubernetes_sd_configs:
      - role: pod
        selectors: [{ role: pod, label: app=orders }]

    scheme: https
    tls_config:
      ca_file: ca.crt
      # The servers of a group share one certificate, which has no pod's address.
      server_name: orders-0.orders

    relabel_configs:
      - { source_labels: [__meta_kubernetes_pod_container_port_name], regex: admin, action: keep }
      # The alerts name a group by its namespace.
      - { source_labels: [__meta_kubernetes_namespace], target_label: namespace }
      # Unlike its address, a pod's name survives its replacement.
      - { source_labels: [__meta_kubernetes_pod_name], target_label: instance }
