name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade test builds an earlier release.
          fetch-depth: 0
          persist-credentials: false
      # .ci/tool downloads its programs with it, which is faster than building them.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /tmp/micromamba
          init-shell: none
      - uses: actions/cache@v4
        with:
          path: target
          # .ci/in-container names the version of Rust.
          key: run-${{ hashFiles('.ci/in-container', 'Cargo.toml', '**/Cargo.lock', '.ci/former', '.ci/python', '.ci/gateway') }}
      - run: .ci/in-container .ci/run --volume /tmp/micromamba:/usr/local/bin/micromamba
      - name: Keep only what the next run can reuse
        run: .ci/in-container .ci/trim

  minimal-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the rust-version of Cargo.toml
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal
          rustup default "$version"
      - uses: Swatinem/rust-cache@v2
      - run: cargo check --workspace --all-features --locked

  macos:
    runs-on: macos-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: Swatinem/rust-cache@v2
      # Not the whole workspace, because some tests need Linux.
      - run: >-
          cargo check --all-features --locked
          -p vsr-core -p vsr-disk -p vsr-replica -p vsr-actor -p vsr-gateway -p vsr-server -p vsr-test -p vsr-kv -p orders
