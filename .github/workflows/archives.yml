# The archives of a version, kept with this run. A release page needs the address of a repository: `dist generate` writes its workflow then.
name: archives
on:
  push:
    tags: ["v*"]
  workflow_dispatch:
permissions:
  contents: read
jobs:
  # The Linux binaries that macOS needs for sidecar relays (docs/platforms.md).
  relays:
    strategy:
      matrix:
        include:
          - { arch: x86_64, machine: ubuntu-24.04 }
          - { arch: aarch64, machine: ubuntu-24.04-arm }
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7.0.1
      - run: sudo apt-get install -y musl-tools
      - run: rustup toolchain install stable --profile minimal --target ${{ matrix.arch }}-unknown-linux-musl
      - run: cargo build --locked --profile dist --target ${{ matrix.arch }}-unknown-linux-musl
      - run: mv target/${{ matrix.arch }}-unknown-linux-musl/dist/replab replab-linux-${{ matrix.arch }}
      - uses: actions/upload-artifact@v7.0.0
        with:
          name: relay-${{ matrix.arch }}
          path: replab-linux-${{ matrix.arch }}
  archive:
    needs: relays
    strategy:
      matrix:
        include:
          - { target: x86_64-unknown-linux-musl, machine: ubuntu-24.04 }
          - { target: aarch64-unknown-linux-musl, machine: ubuntu-24.04-arm }
          - { target: x86_64-apple-darwin, machine: macos-15-intel }
          - { target: aarch64-apple-darwin, machine: macos-15 }
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7.0.1
      - run: rustup toolchain install stable --profile minimal
      - run: cargo install --locked cargo-dist@0.34.0
      - run: bash .ci/extras
      - if: runner.os == 'Linux'
        run: sudo apt-get install -y musl-tools
      - if: runner.os == 'macOS'
        uses: actions/download-artifact@v7.0.0
        with:
          pattern: relay-*
          path: target/extras/relays
          merge-multiple: true
      - run: dist build --artifacts=local --target=${{ matrix.target }}
      - uses: actions/upload-artifact@v7.0.0
        with:
          name: ${{ matrix.target }}
          path: target/distrib/replab-*.tar.xz*
