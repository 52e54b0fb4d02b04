# It runs beside the control plane, which no scenario breaks.
apiVersion: v1
kind: Pod
metadata: { name: prometheus, namespace: monitoring }
spec:
  nodeName: control
  securityContext: { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }
  containers:
    - name: prometheus
      image: vsr-check/prometheus
      imagePullPolicy: Never
      args: [--config.file=/settings/prometheus.yml, --storage.tsdb.path=/data]
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
      volumeMounts: [{ name: settings, mountPath: /settings }, { name: data, mountPath: /data }]
  volumes: [{ name: settings, configMap: { name: settings } }, { name: data, emptyDir: {} }]
