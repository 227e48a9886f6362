# Fails a change that makes dwd slower. docs/development.md#testing says how it judges.
#
# Timings need a machine that does nothing else, so this runs on a runner of your own with the label "perf". It needs
# Linux and make. Set the repository variable PERF_RUNNER to "true" once it is there.
# The kept run lies in the runner's home. The first run on main makes it, and a run by hand with "keep" replaces it.
name: perf-gate

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
    inputs:
      keep:
        description: Keep this run, and compare later ones with it
        type: boolean
        default: false

permissions:
  contents: read

jobs:
  gate:
    # Code from forks is not run on your machine.
    if: >-
      vars.PERF_RUNNER == 'true' &&
      (github.event_name != 'pull_request' || github.event.pull_request.head.repo.full_name == github.repository)
    runs-on: [self-hosted, linux, perf]
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make setup
      - name: Compare with the kept run
        shell: bash
        env:
          ASKED_TO_KEEP: ${{ inputs.keep }}
        run: |
          kept="$HOME/.local/state/dwd/perf-gate.json"
          keep=""
          if [[ $ASKED_TO_KEEP == true || ( ! -e $kept && $GITHUB_EVENT_NAME == push ) ]]; then keep=1; fi
          make --no-print-directory perf-gate KEPT="$kept" KEEP="$keep" WAIT=600 | tee perf-gate.txt
      - name: Show the table
        if: ${{ !cancelled() && hashFiles('perf-gate.txt') != '' }}
        run: |
          { echo '```'; cat perf-gate.txt; echo '```'; } >> "$GITHUB_STEP_SUMMARY"
