# Publishes archives, the install script and the images for a tag such as v0.2.0. Started by hand, it only builds and tries them.
name: release
on:
  push:
    tags: ["v*"]
  workflow_dispatch:
permissions:
  contents: read
jobs:
  linux:
    strategy:
      matrix:
        machine: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: ./.github/actions/rust
      - run: bash .ci/archive out
      - name: Install PostgreSQL, which the arm64 runner lacks
        run: sudo apt-get update && sudo apt-get install --yes postgresql
      - run: REPLAB_RELEASE=out sh assets/install.sh && ~/.local/bin/replab play 07 --headless --runtime process
      - uses: actions/upload-artifact@v7.0.0
        with:
          name: ${{ matrix.machine }}
          path: out
  macos:
    needs: linux
    strategy:
      fail-fast: false
      matrix:
        machine: [macos-15, macos-15-intel]
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: ./.github/actions/rust
      - uses: actions/download-artifact@v7.0.0
        with:
          pattern: ubuntu-*
          path: linux
          merge-multiple: true
      - name: Take the Linux programs for sidecar relays
        run: |
          mkdir relays
          for name in replab-linux-x86_64 replab-linux-aarch64; do
            tar -xzOf "linux/$name.tar.gz" "$name/replab" >"relays/$name"
          done
      - run: bash .ci/archive out relays/*
      - run: REPLAB_RELEASE=out sh assets/install.sh && ~/.local/bin/replab replay 07 --headless
      - uses: actions/upload-artifact@v7.0.0
        with:
          name: ${{ matrix.machine }}
          path: out
  publish:
    # It waits for the Mac archives, but publishes the others if they fail.
    if: ${{ !cancelled() && github.ref_type == 'tag' && needs.linux.result == 'success' }}
    needs: [linux, macos]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: actions/download-artifact@v7.0.0
        with:
          path: out
          merge-multiple: true
      - run: bash .ci/publish out
  images:
    strategy:
      matrix:
        include:
          - { machine: ubuntu-24.04, arch: amd64 }
          - { machine: ubuntu-24.04-arm, arch: arm64 }
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 60
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v7.0.1
      - run: |
          docker build -f assets/hosting/Dockerfile --target lab -t replab .
          docker build -f assets/hosting/Dockerfile --target class -t replab-class .
      - run: docker run --rm --network none --cap-drop ALL replab replab class 02 07 70 --headless
      - if: github.ref_type == 'tag'
        run: bash .ci/publish-images push ${{ matrix.arch }}
        env:
          GH_TOKEN: ${{ github.token }}
  publish-images:
    if: ${{ !cancelled() && needs.images.result == 'success' && needs.publish.result == 'success' }}
    needs: [images, publish]
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v7.0.1
      - run: bash .ci/publish-images combine
        env:
          GH_TOKEN: ${{ github.token }}
