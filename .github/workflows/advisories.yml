# Fails if RustSec has an advisory for a dependency, also one that it is unmaintained. Advisories
# appear without a change of this repository, so this also runs each week, and does not hold up the
# page. `.cargo/audit.toml` lists the accepted ones.
name: advisories

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 5 * * 1"

permissions:
  contents: read

jobs:
  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - run: cargo install --locked --version 0.22.1 cargo-audit
      - run: cargo audit --deny warnings
      - run: cargo audit --deny warnings --file clients/rust/concurrency/Cargo.lock
