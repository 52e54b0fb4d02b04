# Three strict servers with tokens, and the mock provider. The gateways are at ports 8081 to 8083, as nginx.conf expects.
#
#   docker compose up --build --wait
#   export TOKEN=$(docker compose exec -T orders-0 cat secrets/staff.token)
#   export VSR_ADMIN_TOKEN=$(docker compose exec -T orders-0 cat secrets/admin.token)
#   docker compose exec -e VSR_ADMIN_TOKEN orders-0 orders workflows list order
#
# `docker compose down` keeps the data and the tokens, unless you add `--volumes`.
name: orders

x-program: &program
  build:
    context: ../../..
    dockerfile: examples/orders/deploy/Dockerfile
  init: true

x-server: &server
  <<: *program
  restart: unless-stopped
  stop_grace_period: 30s
  depends_on:
    tokens:
      condition: service_completed_successfully
    provider:
      condition: service_started
  # The admin port and the client port stay on each container's loopback.
  environment:
    ORDERS_PEER: 0=orders-0:7400,1=orders-1:7400,2=orders-2:7400
    ORDERS_LISTEN: 0.0.0.0:7400
    ORDERS_PEER_SECRET_FILE: secrets/peer.secret
    ORDERS_DATA: /var/lib/orders/data
    ORDERS_PROVIDER_URL: http://provider:3200
    ORDERS_HTTP_LISTEN: 0.0.0.0:8080
    ORDERS_HTTP_STRICT: "true"
    ORDERS_HTTP_TOKENS: secrets/tokens.toml
    ORDERS_ADMIN_TOKEN_FILE: secrets/admin.token
  healthcheck:
    test: [CMD, curl, -fs, "127.0.0.1:8400/readyz"]
    interval: 5s
    start_period: 60s

services:
  # The tokens are made in a volume, because the servers' user could not read private files of the host's user.
  tokens:
    <<: *program
    entrypoint: [sh, -c, "test -f secrets/tokens.toml || make-tokens"]
    volumes: ["secrets:/etc/orders"]

  provider:
    <<: *program
    restart: unless-stopped
    command: mock --listen 0.0.0.0:3200

  # Add TLS before you publish a gateway at another address, because requests carry tokens.
  orders-0:
    <<: *server
    command: serve --id 0
    ports: ["127.0.0.1:8081:8080"]
    volumes: ["secrets:/etc/orders:ro", "data-0:/var/lib/orders"]

  orders-1:
    <<: *server
    command: serve --id 1
    ports: ["127.0.0.1:8082:8080"]
    volumes: ["secrets:/etc/orders:ro", "data-1:/var/lib/orders"]

  orders-2:
    <<: *server
    command: serve --id 2
    ports: ["127.0.0.1:8083:8080"]
    volumes: ["secrets:/etc/orders:ro", "data-2:/var/lib/orders"]

volumes:
  secrets:
  data-0:
  data-1:
  data-2:
