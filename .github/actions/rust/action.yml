name: rust
description: Installs the Rust version that Cargo.toml names, and makes it the default.
runs:
  using: composite
  steps:
    # A newer toolchain would add lints, which CI denies, and wouldn't show that the oldest supported version works.
    - run: |
        version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
        rustup toolchain install "$version" --profile minimal --component rustfmt,clippy
        rustup default "$version"
      shell: bash
