# Opens a pull request that updates the locks, and names the vulnerabilities that this mends or brings.
# The repository must allow GitHub Actions to create pull requests (Settings, Actions, General).
name: update-dependencies

on:
  schedule:
    - cron: "47 5 * * 1"
  workflow_dispatch:
    inputs:
      packages:
        description: Packages to update, separated by spaces. Leave empty for all.

permissions: {}

concurrency:
  group: update-dependencies

defaults:
  run:
    shell: bash

jobs:
  # Resolving can run the build scripts of new packages, so this job may only read.
  resolve:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    outputs:
      changed: ${{ steps.update.outputs.changed }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - name: Update the locks and scan them
        id: update
        env:
          PACKAGES: ${{ inputs.packages }}
        run: |
          make .venv-security/.ready
          git config user.name "github-actions[bot]"
          git config user.email "41898282+github-actions[bot]@users.noreply.github.com"
          read -ra packages <<< "$PACKAGES"
          .venv/bin/python tools/update_dependencies.py --branch updated-locks "${packages[@]}"
          if [[ -f dist/update-dependencies.md ]]; then
            git archive updated-locks requirements*.lock | tar -x -C dist
            echo changed=true >> "$GITHUB_OUTPUT"
          fi
      - uses: actions/upload-artifact@v7
        if: steps.update.outputs.changed
        with:
          name: update
          path: |
            dist/requirements*.lock
            dist/update-dependencies.md
          if-no-files-found: error
          retention-days: 7

  # This job may write. It takes only the locks and the text, and runs no code of dwd or its dependencies.
  propose:
    needs: resolve
    if: needs.resolve.outputs.changed
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
      pull-requests: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: update
          path: ${{ runner.temp }}/update
      - name: Open the pull request, unless these locks were proposed before
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          for lock in requirements*.lock; do cp "$RUNNER_TEMP/update/$lock" "$lock"; done
          branch="update-dependencies-$(cat requirements*.lock | sha256sum | cut -c 1-12)"
          earlier=$(gh pr list --head "$branch" --state all --json url --jq '.[].url')
          if [[ -n $earlier ]]; then
            echo "already proposed in $earlier"
            exit 0
          fi
          text="$RUNNER_TEMP/update/update-dependencies.md"
          git config user.name "github-actions[bot]"
          git config user.email "41898282+github-actions[bot]@users.noreply.github.com"
          git commit --all --cleanup=whitespace --file "$text"
          git push --force origin "HEAD:refs/heads/$branch"
          {
            tail -n +3 "$text"
            printf '\nChecks do not start by themselves here. Review the locks, then close and reopen this pull request.\n'
          } | gh pr create --base "$GITHUB_REF_NAME" --head "$branch" --title "$(head -n 1 "$text")" --body-file -
