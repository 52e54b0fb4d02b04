# Give this claim a storage class that does not fail together with the servers' volumes.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: orders-backups }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 100Gi } } }
---
apiVersion: batch/v1
kind: CronJob
metadata: { name: orders-backup }
spec:
  schedule: "0 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001 # a new volume belongs to root
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: { type: RuntimeDefault }
          containers:
            - name: backup
              image: orders:local
              command: [back-up, /var/backups/orders]
              env: [{ name: ORDERS_ADMIN, value: "orders-2.orders:8400,orders-1.orders:8400,orders-0.orders:8400" }]
              resources:
                requests: { cpu: 200m, memory: 512Mi }
                limits: { memory: 512Mi }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: backups, mountPath: /var/backups/orders }
                - { name: secrets, mountPath: /etc/orders/secrets, readOnly: true }
          volumes:
            - { name: backups, persistentVolumeClaim: { claimName: orders-backups } }
            - name: secrets
              secret:
                secretName: orders
                defaultMode: 0440
                items: [{ key: admin.token, path: admin.token }, { key: ca.crt, path: ca.crt }]
