# The long tests. docs/development.md#testing describes them.
name: nightly

on:
  schedule:
    - cron: "41 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  campaign:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        # tests/unit/testing/test_parts.py fails when these are too few for about half an hour each.
        part: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28]
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the tests of upgrades build earlier releases from the history
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14" # for .venv-s3; the next Python becomes the default
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - name: Install the programs that the tests drive
        run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends postgresql-common
          sudo /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y # Ubuntu has no PostgreSQL 15
          sudo apt-get install --yes --no-install-recommends \
            ansible-core ceph-mgr ceph-mon ceph-osd haproxy libpostgresql-jdbc-java nginx-light postgresql-15 \
            oathtool prometheus radosgw rclone restic rsyslog rsyslog-gnutls rsyslog-openssl tinyproxy-bin
          sudo apt-get install --yes --no-install-recommends faketime
          sudo apt-get install --yes --no-install-recommends ldap-utils libldap-dev libsasl2-dev samba-ad-dc slapd
          # Ubuntu's profile keeps slapd out of the tests' temporary directories.
          sudo apt-get install --yes --no-install-recommends apparmor-utils
          if [ -e /etc/apparmor.d/usr.sbin.slapd ]; then sudo aa-disable /usr/sbin/slapd; fi
          sudo systemctl stop haproxy nginx prometheus
          sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0 # some tests make network namespaces
          pipx install sagemaker-pyspark==1.4.5
      - uses: mamba-org/setup-micromamba@v3
        with:
          environment-name: servers
          create-args: >-
            --channel conda-forge etcd garage kubernetes-helm kubernetes-server minio-client minio-server seaweedfs
            vault
      - run: make ldap campaign PART=${{ matrix.part }}/${{ strategy.job-total }}
        shell: bash -el {0}

  matrix:
    # The matrix needs root with loop devices for its file systems.
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends btrfs-progs qemu-user xfsprogs
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: make setup && sudo env "PATH=$PATH" CI=true make matrix

  ageing:
    # The campaign skips these tests where it does not run as root.
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make setup && sudo make ageing SEED=${{ github.run_number }}

  root:
    # The other jobs skip these tests, because they do not run as root. test_parts.py fails if a file is missing here.
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        tests:
          - >-
            tests/integration/test_frozen_index.py tests/integration/test_full_btrfs.py
            tests/integration/test_layout_gaps.py tests/integration/test_surroundings.py
          - >-
            tests/integration/test_lost_disks.py tests/integration/test_replaced_disks.py
          - >-
            tests/integration/test_metadata_disk_full.py tests/integration/test_trash_eviction.py
            tests/integration/test_trash_space.py
          - >-
            tests/growth/test_growth.py tests/integration/test_live_changes.py
            tests/integration/test_domain_groups.py tests/integration/test_ldap.py
            tests/unit/features/upgrade/slots/test_installer.py tests/unit/node/test_ownership.py
          - >-
            tests/integration/test_image.py tests/integration/test_minio_swap.py
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - name: Install the programs that the tests drive
        run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends apparmor-utils bindfs btrfs-progs buildah ldap-utils \
            libldap-dev libsasl2-dev mergerfs podman restic samba-ad-dc slapd
          if [ -e /etc/apparmor.d/usr.sbin.slapd ]; then sudo aa-disable /usr/sbin/slapd; fi
      - uses: mamba-org/setup-micromamba@v3
        with:
          environment-name: servers
          create-args: --channel conda-forge minio-client minio-server
      - run: make ldap
      - if: contains(matrix.tests, 'test_image')
        run: |
          sudo make image ENGINE=podman
          echo "IMAGE=dwd:$(.venv/bin/python -c 'from dwd.base.version import VERSION; print(VERSION)')" >> "$GITHUB_ENV"
      - run: >-
          sudo env "PATH=$PATH" "IMAGE=${IMAGE:-}" .venv/bin/python -m pytest --thorough -o faulthandler_timeout=1800
          -rsfE ${{ matrix.tests }}
        shell: bash -el {0}

  claims:
    # The campaign skips these tests where it does not run as root.
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          fetch-depth: 0 # two tests run earlier releases
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends haproxy
      - uses: mamba-org/setup-micromamba@v3
        with:
          environment-name: servers
          create-args: --channel conda-forge minio-server vault
      - run: make setup && sudo env "PATH=$PATH" make claims SEED=${{ github.run_number }}00
        shell: bash -el {0}
      - run: sudo env "PATH=$PATH" .venv/bin/python -m pytest -m campaign tests/claims/test_claims.py -k false_claim
        shell: bash -el {0}

  published-suites:
    # These tests skip elsewhere, because the repository does not hold others' suites.
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      GRAFANA_SCHEMAS: dist/grafana/jsonschema
      JSON_SCHEMA_SUITE: dist/json-schema
      TPC_DIR: dist/tpc
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/checkout@v7
        with:
          repository: grafana/grafana-foundation-sdk
          ref: cfcfbbb0cf17503b62364ee8bdd94d3706045167
          path: dist/grafana
          persist-credentials: false
      - uses: actions/checkout@v7
        with:
          repository: json-schema-org/JSON-Schema-Test-Suite
          ref: 8f7e745eaa5ff454a220ecfadcbb8630692ff240
          path: dist/json-schema
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13" # for the generators of TPC data; the next Python becomes the default
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends postgresql-common
          sudo /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y # Ubuntu has no PostgreSQL 15
          sudo apt-get install --yes --no-install-recommends postgresql-15
          python3.13 -m pip install --target dist/generators duckdb{,-extension-tpch,-extension-tpcds}==1.4.1
          PYTHONPATH=dist/generators python3.13 tests/sql_corpus/tpc.py "$TPC_DIR"
      - run: >-
          make setup && .venv/bin/python -m pytest --thorough -rsfE -k "published_schemas or own_suite or tpc"
          tests/unit/tools/test_dashboards.py tests/unit/base/validation/test_json_schema.py
          tests/integration/test_sql_postgres_answers.py

  conformance:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/checkout@v7
        with:
          repository: ceph/s3-tests
          ref: 5b3987116eca0b4b8fa57d6b10f3db57bab196b6
          path: dist/s3-tests
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.14" # for .venv-s3; the next Python becomes the default
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: make s3-conformance S3_TESTS=dist/s3-tests

  fips:
    # Ubuntu ships no FIPS provider, so the campaign skips this test.
    runs-on: ubuntu-24.04
    container: python:3.15-trixie
    timeout-minutes: 20
    env:
      FIPS_MODULE: /usr/lib/x86_64-linux-gnu/ossl-modules/fips.so
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: apt-get update && apt-get install --yes --no-install-recommends openssl-provider-fips
      - run: make setup && .venv/bin/python -m pytest -m campaign tests/integration/test_fips.py

  others:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        targets:
          - s3
          - partitions
          - sim mutants
          - sim-regions mutants-regions
          - sim-failovers mutants-failovers
          - sim-bundles mutants-bundles
          - sim-relays mutants-relays
          - sim-routes mutants-routes
          - sim-shards mutants-shards
          - sim-mirrors mutants-mirrors
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - if: matrix.targets == 's3'
        uses: actions/setup-python@v6
        with:
          python-version: "3.14" # for .venv-s3; the next Python becomes the default
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - if: matrix.targets == 's3'
        uses: actions/setup-node@v6
        with:
          node-version: 26
      - if: matrix.targets == 's3'
        run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends docker-registry nginx-light pgbackrest postgresql rclone restic
      - if: matrix.targets == 's3'
        uses: mamba-org/setup-micromamba@v3
        with:
          environment-name: clients
          create-args: --channel conda-forge litestream minio-client opentofu s5cmd terraform-provider-aws
      - if: matrix.targets == 'partitions'
        run: |
          sudo apt-get update && sudo apt-get install --yes --no-install-recommends haproxy nftables
          sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: make --keep-going ${{ matrix.targets }}
        shell: bash -el {0}
      - if: matrix.targets == 's3'
        run: make fuzz-rest EXAMPLES=5 SEED=${{ github.run_number }}
      - if: matrix.targets == 's3'
        run: .venv/bin/python -m pytest --thorough -m campaign tests/integration/test_clients_behind_nginx.py
        shell: bash -el {0}
      - if: matrix.targets == 's3'
        run: |
          python3 -m venv "$RUNNER_TEMP/ansible" && "$RUNNER_TEMP/ansible/bin/pip" install ansible boto3
          export PATH="$RUNNER_TEMP/ansible/bin:$PATH" TOFU_PLUGINS="$CONDA_PREFIX/plugins"
          .venv/bin/python -m pytest -m campaign tests/integration/test_iam_api.py
        shell: bash -el {0}
