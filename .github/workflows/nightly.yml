name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build the earlier releases.
          fetch-depth: 0
          persist-credentials: false
      # The check of the deployment installs Kubernetes with it.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /tmp/micromamba
          init-shell: none
      # The tests of full disks and power cuts mount loop devices. The machines of the deployment are containers of the runner.
      - run: >-
          .ci/in-container .ci/release --privileged --volume /dev:/dev --volume /tmp/micromamba:/usr/local/bin/micromamba
          --volume /var/run/docker.sock:/var/run/docker.sock --volume /usr/bin/docker:/usr/bin/docker

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/dependencies advisories

  # Unlike `.ci/release deploy`, this builds on the official images of Rust and Debian.
  compose:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    defaults:
      run:
        working-directory: examples/orders/deploy
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: docker compose up --build --wait
      - name: Ship an order while one server is down
        run: |
          docker compose cp tokens:/etc/orders/secrets/ca.crt .
          docker compose cp tokens:/etc/orders/secrets/staff.token .
          token=$(cat staff.token)
          call() { curl --cacert ca.crt --fail --silent --show-error --retry 5 --oauth2-bearer "$token" "$@"; }
          call 'https://localhost:8081/product/add?key=pen' --json '{"count": 10, "cents": 250}' -H 'Idempotency-Key: 1'
          docker compose kill orders-0
          call 'https://localhost:8082/order/start?key=1' --json '{"customer": "ada", "product": "pen", "count": 3}'
          call 'https://localhost:8083/order/result?key=1' | grep 750
      - if: failure()
        run: docker compose logs
