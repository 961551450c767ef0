# Runs the extended suite on every runtime, version and engine (docs/development/testing.md).
name: extended
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  shard:
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: ./.github/actions/setup
      # With TMPDIR, the labs are on a disk, as they are for users.
      - run: bash .ci/as-root TMPDIR=/tmp cargo test --locked --test postgres -- --extended --all-combinations --shard ${{ matrix.shard }}/8
      - if: failure()
        uses: actions/upload-artifact@v7.0.0
        with:
          name: failures-${{ matrix.shard }}
          path: target/tmp/failures
  reactions:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: ./.github/actions/setup
      - run: bash .ci/as-root cargo build --locked --release
      - run: bash .ci/as-root cargo bench --locked -p replab-benches -- reactions
  macos-lints:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: ./.github/actions/rust
      - run: bash .ci/macos-lints
  chart:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7.0.1
      # Helm validates the values against the chart's schema.
      - run: helm template jupyterhub --repo https://hub.jupyter.org/helm-chart --values assets/hosting/kubernetes/values.yaml >/dev/null
