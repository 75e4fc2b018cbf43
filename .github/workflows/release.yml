# Builds the packages of a tag, and attaches them to a draft of its release. When that draft is
# published, pushes its image and its chart to GitHub's registry.
name: release

on:
  push:
    tags: ["v*"]
  release:
    types: [published]

permissions:
  contents: read

jobs:
  packages:
    if: github.event_name == 'push'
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
            target/dist/*.oci.tar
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

  registry:
    if: github.event_name == 'release'
    # This runner has skopeo and helm.
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - run: gh release download "$GITHUB_REF_NAME" --pattern '*.oci.tar' --pattern 'coracle-chart-*'
      - name: Log in
        run: |
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
      - name: Push the image, and a chart that names it
        run: |
          registry=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}
          version=${GITHUB_REF_NAME#v}
          skopeo copy "oci-archive:coracle-$version-linux-amd64.oci.tar" "docker://$registry/coracle:$version"
          tar -xzf "coracle-chart-$version.tgz"
          sed -i "s|^  repository: coracle$|  repository: $registry/coracle|" coracle/values.yaml
          helm template coracle | grep -F "$registry/coracle:$version"
          helm package coracle
          helm push "coracle-$version.tgz" "oci://$registry/charts"
