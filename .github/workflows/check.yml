# Everything that must hold before a change lands: format, lint, types, static analysis and the tests.
name: check

on:
  push:
  pull_request:

permissions:
  contents: read

concurrency:
  group: check-${{ github.ref }}
  cancel-in-progress: ${{ github.ref != 'refs/heads/main' }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # some tests run an earlier release from the history
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - name: Install the clients that the tests drive
        run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends postgresql-client rclone
      - run: make check

  arm64:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - name: Install the clients that the tests drive
        run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends postgresql-client rclone
      - run: make test
