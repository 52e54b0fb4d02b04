# Callers use this Service, which has only the ready pods.
apiVersion: v1
kind: Service
metadata: { name: orders-api }
spec:
  selector: { app: orders }
  ports: [{ name: https, port: 443, targetPort: gateway }]
---
# The replicas must find each other before they are ready.
apiVersion: v1
kind: Service
metadata: { name: orders }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: orders }
  ports: [{ name: peers, port: 7400 }, { name: admin, port: 8400 }]
---
# Neither draining nodes nor `roll` takes the majority down.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: orders }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: orders } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: orders }
spec:
  serviceName: orders
  replicas: 3
  ordinals: { start: 0 } # `force` changes this for a moment, and may be interrupted
  podManagementPolicy: Parallel # the group forms only when all three run
  # With that policy, a rolling update would delete a pod while another is down. The script `roll` replaces them instead.
  updateStrategy: { type: OnDelete, rollingUpdate: null } # null removes the default of an earlier manifest
  selector: { matchLabels: { app: orders } }
  template:
    metadata: { labels: { app: orders } }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 35 # 5 for the hook, and 30 for the shutdown
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001 # a new volume belongs to root
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # A volume keeps its pod in one zone for good, so a pod waits rather than share a zone while another is unused.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: DoNotSchedule
          labelSelector: { matchLabels: { app: orders } }
      affinity:
        podAntiAffinity: # one replica per node
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: orders } } }
      containers:
        - name: orders
          image: orders:local
          args: [serve, --config=/usr/local/share/orders/server.toml, --id-from-hostname]
          envFrom:
            - configMapRef: { name: orders } # the overlay's settings
            - secretRef: { name: orders-archive, optional: true } # the bucket's credentials, for a pod without an identity
          env: # for commands in the pod
            - { name: VSR_ADMIN_TOKEN, valueFrom: { secretKeyRef: { name: orders, key: admin.token } } }
          ports: [{ name: gateway, containerPort: 8080 }, { name: admin, containerPort: 8400 }]
          resources: # a CPU limit would delay heartbeats
            requests: { cpu: "1", memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          # DNS can give two new pods each other's old addresses for a while. The group would then stop with its primary.
          # So a new pod counts as up only once it has met the others that run. It is never restarted for that.
          startupProbe:
            exec: { command: [sh, -c, 'curl -fsSk https://localhost:8400/status | grep -q ''"missing_links": *\[\]'''] }
            timeoutSeconds: 3
            periodSeconds: 2
            failureThreshold: 1000000
          livenessProbe: { httpGet: { scheme: HTTPS, path: /healthz, port: 8400 }, timeoutSeconds: 5 }
          readinessProbe: { httpGet: { scheme: HTTPS, path: /readyz, port: 8400 }, timeoutSeconds: 3, periodSeconds: 2 }
          # The gateway closes its port at SIGTERM, but the Service needs a moment to send callers elsewhere.
          lifecycle: { preStop: { exec: { command: [sleep, "5"] } } }
          volumeMounts:
            - { name: data, mountPath: /var/lib/orders }
            - { name: secrets, mountPath: /etc/orders/secrets, readOnly: true }
      volumes: [{ name: secrets, secret: { secretName: orders, defaultMode: 0440 } }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 10Gi } } }
