#!/bin/sh
# Moves the clients of a region away, runs a command, and moves them back.
# Both regions must also be names of dwctl contexts. If the command fails, the clients stay in the other region.
set -eu
[ $# -ge 3 ] || { echo "usage: $0 REGION OTHER COMMAND..." >&2; exit 2; }
region=$1 other=$2
shift 2

# New writes are rejected until the other region has caught up, so start when the lag is low.
dwctl wait "region/$other=healthy" 'lag<5s' --timeout 5m --context "$region"

code=0
dwctl failover region "$region" --to "$other" --reason maintenance --yes --context "$region" || code=$?
case $code in
  0) ;;
  4) echo "a safety check failed; nothing was changed" >&2; exit 4 ;;
  *) echo "see 'dwctl job list --all' before you retry" >&2; exit "$code" ;;
esac

"$@"

dwctl wait cluster=healthy heal=done --timeout 1h --context "$region"
dwctl wait "region/$region=healthy" "region/$region=active" 'lag<5s' --timeout 1h --context "$other"
dwctl failover back "$region" --reason "maintenance is over" --yes --context "$other"
