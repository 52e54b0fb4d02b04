# Only for a disaster: see docs/recovery.md. The StatefulSet adopts this claim by its name.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: data-orders-0, labels: { app: orders } }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 10Gi } } }
---
apiVersion: batch/v1
kind: Job
metadata: { name: orders-restore }
spec:
  backoffLimit: 0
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
        - name: restore
          image: orders:local
          env: [{ name: BACKUP, value: "" }] # the name of a file, or empty for the newest
          command:
            - sh
            - -ec
            - |
              cd /var/backups/orders
              ls -l
              for newest in orders-*Z.backup; do :; done
              orders restore --from "${BACKUP:-$newest}" --data /var/lib/orders/data --peer 0=orders-0.orders:7400
          resources:
            requests: { cpu: "1", memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/orders }
            - { name: backups, mountPath: /var/backups/orders, readOnly: true }
            - { name: secrets, mountPath: /etc/orders/secrets, readOnly: true } # for `force`
      volumes:
        - { name: secrets, secret: { secretName: orders, defaultMode: 0440 } }
        - { name: data, persistentVolumeClaim: { claimName: data-orders-0 } }
        - { name: backups, persistentVolumeClaim: { claimName: orders-backups } }
