# The job of the script `force`, which fills in the words in capitals, and appends to the pod's spec.
apiVersion: batch/v1
kind: Job
metadata: { name: orders-force }
spec:
  backoffLimit: 0
  template:
    # The network policy lets this pod ask whether another replica still runs.
    metadata: { labels: { app: orders-force } }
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
        - name: force
          image: IMAGE
          args: [force, --data=/var/lib/orders/data, --peer-secret-file=secrets/peer.secret, --yes]
          envFrom: [{ configMapRef: { name: SETTINGS } }] # the peers' addresses
          resources:
            requests: { cpu: "1", memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/orders }
            - { name: secrets, mountPath: /etc/orders/secrets, readOnly: true }
      volumes:
        - { name: secrets, secret: { secretName: orders, defaultMode: 0440 } }
        - { name: data, persistentVolumeClaim: { claimName: data-SURVIVOR } }
