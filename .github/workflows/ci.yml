name: ci
on: [push, pull_request]
permissions:
  contents: read
jobs:
  linux:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7.0.1
        with:
          # `--changed` needs the history.
          fetch-depth: 0
      - run: rustup toolchain install stable --profile minimal --component rustfmt,clippy
      # The tests build their own images from Debian's packages, whose signatures this distribution doesn't trust by default.
      - run: sudo apt-get update && sudo apt-get install -y debootstrap debian-archive-keyring
      # Ubuntu's apt knows no Debian archive, so the images come from debootstrap's default mirror.
      - run: echo "REPLAB_DEBIAN_MIRROR=$(sed -n 's/^DEF_MIRROR="\(.*\)"$/\1/p' /usr/sbin/debootstrap)" >>"$GITHUB_ENV"
      # For the extended suite, which fetches PostgreSQL and a toolchain for macOS with it.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # Some tests need root: they drop privileges, and add firewall rules.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" "REPLAB_DEBIAN_MIRROR=$REPLAB_DEBIAN_MIRROR" bash .ci/run
      - if: always()
        uses: actions/upload-artifact@v7.0.0
        with:
          name: extended-suite
          path: target/tmp/full/*/result.md
      - uses: EmbarkStudios/cargo-deny-action@v2.0.17
  # No Mac has run this job yet (docs/platforms.md).
  macos:
    runs-on: macos-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7.0.1
      - run: rustup toolchain install stable --profile minimal
      - run: brew install postgresql@18
      - run: cargo build --locked
      - run: bash .ci/as-processes target/debug/replab
