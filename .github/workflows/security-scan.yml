# Fails on a known vulnerability that is high or critical, and where the sources could not all be asked.
# docs/security.md#vulnerability-scans says how it judges. It runs weekly too, because advisories appear without a change of ours.
name: security-scan

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "23 5 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  scan:
    runs-on: ubuntu-latest
    timeout-minutes: 40
    permissions:
      contents: read
      security-events: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - name: Analyse our own code
        run: make analyse
      - name: Scan the dependencies
        if: ${{ !cancelled() }}
        run: make audit
      - name: Keep the reports and the SBOM
        if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v7
        with:
          name: security-scan
          path: dist/audit
      # The token of a pull request from a fork may not write.
      - name: Show the findings under code scanning
        if: >-
          !cancelled() && hashFiles('dist/audit/scan.sarif') != '' &&
          (github.event_name != 'pull_request' || github.event.pull_request.head.repo.full_name == github.repository)
        uses: github/codeql-action/upload-sarif@v4
        with:
          sarif_file: dist/audit/scan.sarif
          category: dependencies
