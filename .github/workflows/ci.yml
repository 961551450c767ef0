name: ci
on: [push, pull_request]
permissions:
  contents: read
jobs:
  linux:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    env:
      # The images are built from Debian's packages, and this distribution's apt knows archives of its own only: a variable of the repository
      # has the address of a Debian mirror.
      REPLAB_DEBIAN_MIRROR: ${{ vars.DEBIAN_MIRROR }}
    steps:
      - uses: actions/checkout@v7.0.1
        with:
          # `--changed` needs the history.
          fetch-depth: 0
      - run: rustup toolchain install stable --profile minimal --component rustfmt,clippy
      # The tests build their own images from Debian's packages, whose signatures this distribution doesn't trust by default.
      - run: sudo apt-get update && sudo apt-get install -y debootstrap debian-archive-keyring
      # Some tests need root: they drop privileges, and add firewall rules.
      - run: sudo -E env "PATH=$PATH" bash .ci/run
      - if: always()
        uses: actions/upload-artifact@v7.0.0
        with:
          name: extended-suite
          path: target/tmp/full/*/result.md
      - uses: EmbarkStudios/cargo-deny-action@v2.0.17
  macos:
    runs-on: macos-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7.0.1
      - run: rustup toolchain install stable --profile minimal
      - run: cargo build --locked
      # Needs neither Docker nor PostgreSQL.
      - run: target/debug/replab replay 01 --headless
