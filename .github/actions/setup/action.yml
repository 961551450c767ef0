name: setup
description: Installs what the tests need on Ubuntu.
runs:
  using: composite
  steps:
    - uses: ./.github/actions/rust
    # The tests build their own images from Debian's packages, whose signatures Ubuntu doesn't trust by default.
    - run: sudo apt-get update && sudo apt-get install -y debootstrap debian-archive-keyring
      shell: bash
    # Ubuntu's apt knows no Debian archive, so the images come from debootstrap's default mirror.
    - run: echo "REPLAB_DEBIAN_MIRROR=$(sed -n 's/^DEF_MIRROR="\(.*\)"$/\1/p' /usr/sbin/debootstrap)" >>"$GITHUB_ENV"
      shell: bash
    # For the extended suite, which fetches PostgreSQL and etcd with it.
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
    - run: sudo bash .ci/needs.sh
      shell: bash
    - run: bash .ci/as-root bash .ci/image
      shell: bash
