# Publishes the lessons, the laboratory and the manual of the main branch after its tests pass.
name: page

on:
  workflow_run:
    workflows: [test]
    types: [completed]
    branches: [main]

permissions:
  contents: read

# A new run replaces the waiting one of its group, so runs that publish nothing have other groups.
concurrency: page-${{ github.event.workflow_run.event }}-${{ github.event.workflow_run.conclusion }}

jobs:
  build:
    # A pull request from a fork can have a branch of the same name.
    if: github.event.workflow_run.conclusion == 'success' && github.event.workflow_run.event == 'push'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          ref: ${{ github.event.workflow_run.head_sha }}
      - run: cargo xtask dist site
      - run: unzip -q target/dist/coracle-site-*.zip -d public
      - uses: actions/upload-pages-artifact@v5
        with:
          path: public

  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - id: deployment
        uses: actions/deploy-pages@v5
