#!/bin/sh
# Takes a backup, restores it into a scratch cluster, and saves the signed report outside the cluster.
# With SAMPLE, such as 50GiB or 1%, it restores only a random sample of that size.
# Prints only errors, so that cron sends mail only on failure.
set -eu
[ $# -eq 3 ] || [ $# -eq 4 ] || { echo "usage: $0 REPOSITORY POLICY REPORTS [SAMPLE]" >&2; exit 2; }
repository=$1 policy=$2 sample=${4:-} report=$3/$(date -u +%Y-%m-%dT%H%M%SZ)

quietly() {
  said=$(dwctl "$@" --json 2>&1) || { code=$?; echo "dwctl $*: $said" >&2; exit "$code"; }
}

quietly backup run "$policy"
quietly wait cluster=healthy --timeout 1h
quietly drill run full-restore --repo "$repository" --policy "$policy" ${sample:+--sample "$sample"} \
  --yes --out "$report.pdf" --out "$report.json"
quietly backup status "$policy" --check
