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
    # `cargo xtask dist` builds for its own machine, because it runs the result.
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04, parts: server site npm }
          - { architecture: arm64, runner: ubuntu-24.04-arm, parts: server }
    runs-on: ${{ matrix.runner }}
    container: rust:1.100-bookworm
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Check that the tag is the version
        run: grep -x "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - if: matrix.architecture == 'amd64'
        run: cargo package --locked
      - run: cargo xtask dist ${{ matrix.parts }} --pgo
      - name: Pack the symbols, which debuggers find only under the name coracle.debug
        working-directory: target/dist
        run: |
          name=coracle-symbols-${GITHUB_REF_NAME#v}-linux-${{ matrix.architecture }}
          tar -czf "$name.tar.gz" coracle.debug
      - name: Leave the chart to the other job
        if: matrix.architecture != 'amd64'
        run: rm target/dist/coracle-chart-*.tgz
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.architecture }}
          path: |
            target/dist/*.tar.gz
            target/dist/*.deb
            target/dist/*.tgz
            target/dist/*.oci.tar
            target/dist/*.whl
            target/dist/*.zip
          if-no-files-found: error

  draft:
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          pattern: packages-*
          merge-multiple: true
          path: packages
      - name: List the checksums
        working-directory: packages
        run: sha256sum coracle* pytest_coracle* > SHA256SUMS
      - name: Take the newest section of the changelog
        run: awk '/^## / { section++; next } section == 1' CHANGELOG.md > notes.md
      - run: gh release create "$GITHUB_REF_NAME" packages/* --draft --verify-tag --notes-file notes.md
        env:
          GH_TOKEN: ${{ github.token }}

  registry:
    if: github.event_name == 'release'
    # This runner has skopeo, helm and Docker's buildx.
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - name: Download the images and the chart
        run: |
          gh release download "$GITHUB_REF_NAME" --pattern '*.oci.tar' --pattern 'coracle-chart-*' --pattern SHA256SUMS
          sha256sum --check --ignore-missing SHA256SUMS
      - name: Log in
        run: |
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
      - name: Push both images, an index of them, and a chart that names the index
        run: |
          registry=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}
          version=${GITHUB_REF_NAME#v}
          image=$registry/coracle:$version
          for architecture in amd64 arm64; do
            skopeo copy "oci-archive:coracle-$version-linux-$architecture.oci.tar" "docker://$image-$architecture"
          done
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
          tar -xzf "coracle-chart-$version.tgz"
          sed -i "s|^  repository: coracle$|  repository: $registry/coracle|" coracle/values.yaml
          helm template coracle | grep -F "$image"
          helm package coracle
          helm push "coracle-$version.tgz" "oci://$registry/charts"
