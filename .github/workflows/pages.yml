name: pages
on:
  push:
    branches: [main]
  workflow_dispatch:
permissions:
  contents: read
concurrency: pages
jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: ./.github/actions/rust
      # .ci/book installs mdBook and the link checker with it.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # Most lessons then use this image. Those under Patroni run as processes, so no option may force a runtime.
      - run: docker pull postgres:18
      - run: cargo run --release --locked -- course target/lessons
      - run: PLAYABLE_LESSONS=target/lessons bash .ci/book
      - uses: actions/upload-pages-artifact@v4
        with:
          path: target/book
  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@v4
