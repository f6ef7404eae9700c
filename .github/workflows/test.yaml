name: Test

on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true

jobs:
  workflows:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: go run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12

  test:
    name: checks and tests (${{ matrix.accelerator }})
    strategy:
      fail-fast: false
      matrix:
        accelerator: [kvm, tcg]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # The setup needs Debian. The tests create network namespaces and mount file systems. A privileged container also
    # gets the runner's /dev/kvm.
    container:
      image: node:24-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Install what the tests expect of a machine
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update
          apt-get install --yes --no-install-recommends e2fsprogs iproute2 openssh-client systemd
      - name: Require KVM
        if: matrix.accelerator == 'kvm'
        run: test -w /dev/kvm
      - name: Remove KVM
        if: matrix.accelerator == 'tcg'
        run: rm -f /dev/kvm
      - run: .ci/run
