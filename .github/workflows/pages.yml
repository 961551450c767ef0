name: pages
on:
  push:
    branches: [main]
  workflow_dispatch:
permissions:
  contents: read
concurrency: pages
jobs:
  course:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7.0.1
      - run: rustup toolchain install stable --profile minimal
      # Most lessons then use this image. Those under Patroni run as processes, so no option may force a runtime.
      - run: docker pull postgres:18
      - run: cargo run --release --locked -- course site
      - uses: actions/upload-pages-artifact@v4
        with:
          path: site
  publish:
    needs: course
    runs-on: ubuntu-latest
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@v4
