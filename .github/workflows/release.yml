# Builds the packages of a tag, and attaches them to a draft of its release.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  packages:
    runs-on: ubuntu-24.04
    container: rust:1.95-bookworm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - name: Check that the tag is the version
        run: grep -x "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: cargo package --locked
      - run: cargo xtask dist
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: |
            target/dist/*.tar.gz
            target/dist/*.deb
            target/dist/*.tgz
            target/dist/coracle.debug
          if-no-files-found: error

  draft:
    needs: packages
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          name: packages
          path: packages
      - name: Take the newest section of the changelog
        run: awk '/^## / { section++; next } section == 1' CHANGELOG.md > notes.md
      - run: gh release create "$GITHUB_REF_NAME" packages/* --draft --notes-file notes.md
        env:
          GH_TOKEN: ${{ github.token }}
