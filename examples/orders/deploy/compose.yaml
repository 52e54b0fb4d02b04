# Three servers on one machine, their archive, an hourly backup and the mock provider. See docs/deployment.md.
name: orders

x-program: &program
  build:
    context: ../../..
    dockerfile: examples/orders/deploy/Dockerfile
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
    ORDERS_PEER: 0=orders-0:7400,1=orders-1:7400,2=orders-2:7400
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
  # Each start renews the certificate.
  tokens:
    <<: *program
    entrypoint: [sh, -ec, "test -f secrets/tokens.toml || make-tokens; make-certificate orders-0 orders-1 orders-2"]
    volumes: ["secrets:/etc/orders"]

  provider:
    <<: *program
    restart: unless-stopped
    command: mock --listen 0.0.0.0:3200

  orders-0:
    <<: *server
    command: serve --id 0
    ports: ["127.0.0.1:8081:8080", "127.0.0.1:8400:8400"]
    volumes: ["secrets:/etc/orders:ro", "data-0:/var/lib/orders", "archive:/var/lib/orders-archive"]

  orders-1:
    <<: *server
    command: serve --id 1
    ports: ["127.0.0.1:8082:8080", "127.0.0.1:8401:8400"]
    volumes: ["secrets:/etc/orders:ro", "data-1:/var/lib/orders", "archive:/var/lib/orders-archive"]

  orders-2:
    <<: *server
    command: serve --id 2
    ports: ["127.0.0.1:8083:8080", "127.0.0.1:8402:8400"]
    volumes: ["secrets:/etc/orders:ro", "data-2:/var/lib/orders", "archive:/var/lib/orders-archive"]

  # A failure ends the container, and its restart tries again.
  backup:
    <<: *program
    restart: unless-stopped
    depends_on:
      orders-0:
        condition: service_healthy
    entrypoint: [sh, -ec, "while :; do back-up /var/backups/orders; sleep 3600; done"]
    environment:
      ORDERS_ADMIN: orders-2:8400,orders-1:8400,orders-0:8400
    volumes: ["secrets:/etc/orders:ro", "backups:/var/backups/orders"]

volumes:
  secrets:
  data-0:
  data-1:
  data-2:
  # Put these on another machine's disk. `docker compose down --volumes` deletes them too.
  archive:
  backups:
