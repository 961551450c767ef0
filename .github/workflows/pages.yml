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
    permissions:
      contents: read
      pages: read
    steps:
      - uses: actions/checkout@v7.0.1
      - uses: ./.github/actions/rust
      # .ci/book installs mdBook and the link checker with it.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # This builds replab, and copies the lessons' recordings with today's texts. No lesson is played on servers.
      - run: cargo test --release --locked --test postgres -- --short recordings_for_the_manual
      - run: target/release/replab course target/lessons --from target/tmp/recordings
      - id: pages
        uses: actions/configure-pages@v5
      - run: PLAYABLE_LESSONS=target/lessons bash .ci/book
        env:
          SITE_PATH: ${{ steps.pages.outputs.base_path }}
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
