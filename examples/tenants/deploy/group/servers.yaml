# Adds the table, and the settings that follow from the namespace.
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: orders }
spec:
  template:
    spec:
      containers:
        - name: orders
          env:
            - { name: GROUP, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: TENANTS_ARCHIVE, value: $(ARCHIVES)/$(GROUP) }

            # Without the namespace, a client in another group would look these names up among its own pods.
            - name: TENANTS_CLIENT_ADDRESS
              value: 0=orders-0.orders.$(GROUP):7500,1=orders-1.orders.$(GROUP):7500,2=orders-2.orders.$(GROUP):7500
          volumeMounts: [{ name: table, mountPath: /etc/table, readOnly: true }]
      volumes: [{ name: table, configMap: { name: table } }]
