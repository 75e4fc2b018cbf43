# Runs the tests of each change.
name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  linux:
    runs-on: ubuntu-24.04
    container:
      # The tests install Debian's packages.
      image: rust:1.100-bookworm
      # Without --privileged, Docker forbids the namespaces and mounts of `unshare` and
      # systemd-nspawn. Without --init, ended processes that have lost their parent stay listed.
      options: --privileged --init
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade tests build the previous release.
          fetch-depth: 0
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Check that the container allows namespaces
        run: unshare --map-root-user --net --mount true
      - uses: Swatinem/rust-cache@v2
        with:
          cache-on-failure: true
          # .ci/with-cache keeps the compiled dependencies here, and not in `target`.
          cache-targets: false
          cache-directories: ~/.cache/coracle-ci
      - uses: actions/cache@v5
        with:
          path: .cache
          key: programs-${{ runner.os }}-${{ hashFiles('xtask/src/setup.rs') }}
      - run: .ci/run

  macos:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - run: cargo check --locked -p coracle-xtask
      - run: cargo test --locked --test embed --test version
