# Publishes the lessons, the laboratory and the manual of the newest commit of main whose tests pass.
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
    permissions:
      contents: read
      actions: read
    outputs:
      commit: ${{ steps.newest.outputs.commit }}
      artifact: ${{ steps.upload.outputs.artifact_id }}
      attempt: ${{ github.run_attempt }}
    steps:
      - uses: actions/checkout@v7
        with:
          ref: main
          fetch-depth: 0
      # Tests finish in any order, so this run may follow or replace that of a newer commit.
      - name: Check out the newest commit whose tests passed
        id: newest
        env:
          GH_TOKEN: ${{ github.token }}
          TESTED: ${{ github.event.workflow_run.head_sha }}
        run: |
          runs="repos/$GITHUB_REPOSITORY/actions/workflows/test.yml/runs"
          passed=$(gh api "$runs?branch=main&event=push&status=success&per_page=100" --jq '.workflow_runs[].head_sha')
          commit=$(grep -m1 -xF -e "$TESTED" -e "$passed" <(git rev-list --topo-order HEAD))
          git checkout --detach "$commit"
          echo "commit=$commit" >> "$GITHUB_OUTPUT"
      - run: cargo xtask dist site
      - run: unzip -q target/dist/coracle-site-*.zip -d public
      - id: upload
        uses: actions/upload-pages-artifact@v5
        with:
          name: github-pages-${{ github.run_attempt }}
          path: public

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - if: needs.build.outputs.attempt != github.run_attempt
        run: echo "::error::A newer commit may have been published since this build. Re-run all jobs." && exit 1
      # Pages ignores a second deployment of a version. actions/deploy-pages always sends the tip of
      # main as the version, so an older commit's site would take the place of the tip's.
      - name: Deploy the site under its own commit
        id: deployment
        env:
          GH_TOKEN: ${{ github.token }}
          COMMIT: ${{ needs.build.outputs.commit }}
          ARTIFACT: ${{ needs.build.outputs.artifact }}
        shell: bash
        run: |
          token=$(curl -sSf -H "Authorization: Bearer $ACTIONS_ID_TOKEN_REQUEST_TOKEN" "$ACTIONS_ID_TOKEN_REQUEST_URL" | jq -r .value)
          echo "::add-mask::$token"
          deployments="repos/$GITHUB_REPOSITORY/pages/deployments"
          created=$(gh api "$deployments" -F artifact_id="$ARTIFACT" -f pages_build_version="$COMMIT" -f oidc_token="$token")
          echo "page_url=$(jq -r .page_url <<< "$created")" >> "$GITHUB_OUTPUT"
          id=$(jq -r '.id // env.COMMIT' <<< "$created")
          while sleep 5; do
            status=$(gh api "$deployments/$id" --jq .status) || continue
            echo "$status"
            case $status in
              succeed) exit 0 ;;
              deployment_failed | deployment_content_failed | deployment_cancelled | deployment_lost) exit 1 ;;
            esac
          done
