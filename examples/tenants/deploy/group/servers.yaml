apiVersion: apps/v1
kind: StatefulSet
metadata: { name: orders }
spec:
  template:
    spec:
      containers:
        - name: orders
          env:
            # A program reads the variables that start with its own name.
            - { name: TENANTS_PEER, value: $(ORDERS_PEER) }
            - { name: TENANTS_CLUSTER_ID, value: $(ORDERS_CLUSTER_ID) }

            # The sagas of all groups call this port, with one secret.
            - { name: TENANTS_CLIENTS, value: "0.0.0.0:7500" }
            - { name: TENANTS_CLIENT_SECRET_FILE, value: secrets/groups.secret }
            - { name: TENANTS_GROUPS_SECRET_FILE, value: secrets/groups.secret }
            - { name: TENANTS_TABLE, value: /etc/table/table.toml }

            # Without the namespace, a client in another group would look these names up among its own pods.
            - { name: GROUP, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - name: TENANTS_CLIENT_ADDRESS
              value: 0=orders-0.orders.$(GROUP):7500,1=orders-1.orders.$(GROUP):7500,2=orders-2.orders.$(GROUP):7500
          volumeMounts: [{ name: table, mountPath: /etc/table, readOnly: true }]
      volumes: [{ name: table, configMap: { name: table } }]
