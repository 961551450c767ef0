name: ci
on: [push, pull_request]
permissions:
  contents: read
jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: ./.github/actions/setup
      - run: bash .ci/as-root bash .ci/run
      - run: bash .ci/as-root cargo test --locked --test postgres -- --short
      - if: failure()
        uses: actions/upload-artifact@v7.0.0
        with:
          name: failures
          path: |
            target/tmp/failures
            target/tmp/nobody/failures
      - uses: EmbarkStudios/cargo-deny-action@v2.0.17
  # The slow tests of the side subjects that this change touches.
  side-subjects:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7.0.1
        with:
          fetch-depth: 0
      - uses: ./.github/actions/setup
      - run: bash .ci/as-root cargo test --locked --test postgres -- --ci --changed-since "$BASE"
        env:
          BASE: ${{ github.ref == 'refs/heads/main' && github.event.before || 'origin/main' }}
  official-image:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: ./.github/actions/rust
      - run: cargo build --locked --release
      - run: bash .ci/official-image target/release/replab
  macos:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: ./.github/actions/rust
      - run: brew install postgresql@18
      - run: cargo build --locked
      - run: bash .ci/as-processes target/debug/replab
