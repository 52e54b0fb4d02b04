# Three servers on one machine, their archive and the mock provider. See docs/deployment.md.
name: orders

x-program: &program
  image: orders:local
  pull_policy: never
  init: true
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  mem_limit: 512m

x-server: &server
  <<: *program
  mem_limit: 2g
  restart: unless-stopped
  stop_grace_period: 30s
  depends_on:
    tokens:
      condition: service_completed_successfully
    provider:
      condition: service_started
  # Set the variables in the file `.env`.
  environment:
    ORDERS_CONFIG: /usr/local/share/orders/server.toml
    ORDERS_PEER: ${ORDERS_PEER:-0=orders-0:7400,1=orders-1:7400,2=orders-2:7400}
    ORDERS_CLUSTER_ID:
    ORDERS_PROVIDER_URL: ${ORDERS_PROVIDER_URL:-http://provider:3200}
    # Only for a restore.
    ORDERS_RESTORE_FROM:
    ORDERS_RESTORE_UNTIL:
  healthcheck:
    test: [CMD, curl, -fs, --cacert, secrets/ca.crt, "https://localhost:8400/readyz"]
    interval: 5s
    start_period: 60s

services:
  # The secrets are made in a volume, because the servers' user could not read private files of the host's user.
  # Each start renews the certificate. The servers get a copy without the callers' tokens and the CA's key.
  tokens:
    <<: *program
    build:
      context: ../../..
      dockerfile: examples/orders/deploy/Dockerfile
      args: [BUILD_IMAGE, BASE_IMAGE]
    entrypoint:
      - sh
      - -ec
      - |
        test -f secrets/tokens.toml || make-tokens
        make-certificate orders-0 orders-1 orders-2
        cp --parents secrets/admin.token secrets/peer.secret secrets/tokens.toml secrets/ca.crt secrets/tls.* /var/lib/orders
    volumes: ["secrets:/etc/orders", "server-secrets:/var/lib/orders"]

  provider:
    <<: *program
    restart: unless-stopped
    command: mock --listen 0.0.0.0:3200

  orders-0:
    <<: *server
    command: serve --id 0
    ports: ["127.0.0.1:8081:8080", "127.0.0.1:8400:8400"]
    volumes: ["server-secrets:/etc/orders:ro", "data-0:/var/lib/orders", "archive:/var/lib/orders-archive"]

  orders-1:
    <<: *server
    command: serve --id 1
    ports: ["127.0.0.1:8082:8080", "127.0.0.1:8401:8400"]
    volumes: ["server-secrets:/etc/orders:ro", "data-1:/var/lib/orders", "archive:/var/lib/orders-archive"]

  orders-2:
    <<: *server
    command: serve --id 2
    ports: ["127.0.0.1:8083:8080", "127.0.0.1:8402:8400"]
    volumes: ["server-secrets:/etc/orders:ro", "data-2:/var/lib/orders", "archive:/var/lib/orders-archive"]

volumes:
  secrets:
  server-secrets:
  data-0:
  data-1:
  data-2:
  # Put this on another machine's disk. `docker compose down --volumes` deletes it too.
  archive:
