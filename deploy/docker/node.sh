#!/bin/sh
# Entry point of the image. It sets up the node on the first start, then runs the daemon. Arguments:
#   first                 create the cluster
#   join                  wait for this node's token in /tokens, and join the cluster
#   invite NAME...        (not a node) create the join tokens of the other nodes, once
# Any other arguments are run as a command, like `dwd check-config` or `dwctl status`.
set -eu

config=/etc/dwd/dwd.toml
identity=/var/lib/dwd/identity/identity.json
tokens=/tokens

case "${1:?first, join, invite or a command}" in
first)
  [ -e "$identity" ] || dwd init --config "$config" --operator-dir /operator
  ;;
join)
  if [ ! -e "$identity" ]; then
    waited=0
    until [ -s "$tokens/$DWD_NODE_NAME" ]; do
      [ "$waited" -lt 120 ] || { echo "no token for $DWD_NODE_NAME after $waited s" >&2; exit 1; }
      waited=$((waited + 1))
      sleep 1
    done
    dwd join --config "$config" - <"$tokens/$DWD_NODE_NAME"
    rm -f "$tokens/$DWD_NODE_NAME"
    : >"$tokens/$DWD_NODE_NAME.joined"
  fi
  ;;
invite)
  shift
  for name in "$@"; do
    [ ! -e "$tokens/$name.joined" ] || continue
    dwctl node join-token --context /operator/cluster.json >"$tokens/.$name.new"
    mv "$tokens/.$name.new" "$tokens/$name"
  done
  exit 0
  ;;
*)
  exec "$@"
  ;;
esac

exec dwd run --config "$config"
