#!/bin/sh
# Entry point of the image. It sets up the node on the first start, then runs the daemon. Arguments:
#   quickstart [OPTION]   run a store of one node, set up by the variables DWD_QUICKSTART_*
#   server DIR...         run a store of one node, with the options and variables of `minio server`
#   first                 create the cluster
#   join                  wait for this node's token in /tokens, and join the cluster
#   invite NAME...        (not a node) create the join tokens of the other nodes, once
#   apply FILE SHA256     (beside a running node) apply the file once it has this checksum
# With MINIO_ROOT_PASSWORD, the default command runs such a store too, as Bitnami's image for MinIO does.
# Any other arguments are run as a command, like `dwd check-config` or `dwctl status`.
set -eu

config=/etc/dwd/dwd.toml
identity=/var/lib/dwd/identity/identity.json
tokens=/tokens
store=/var/lib/dwd/quickstart

password=${MINIO_ROOT_PASSWORD:-}${MINIO_ROOT_PASSWORD_FILE:-}${MINIO_SECRET_KEY:-}${MINIO_SECRET_KEY_FILE:-}
if [ "$*" = "dwd run --config $config" ] && [ -n "$password" ] && [ ! -e "$identity" ]; then
  data=/data # as in Bitnami's older images
  [ ! -d /bitnami ] || data=/bitnami/minio/data
  set -- server --bitnami "${MINIO_DATA_DIR:-$data}" --address ":${MINIO_API_PORT_NUMBER:-9000}" \
    --console-address ":${MINIO_CONSOLE_PORT_NUMBER:-9001}"
  if [ "${MINIO_SCHEME:-}" = https ]; then
    [ -e /certs/public.crt ] || { echo "MINIO_SCHEME is https, but /certs/public.crt is missing" >&2; exit 2; }
    set -- "$@" --certs-dir /certs
  fi
  touch /var/lib/dwd/.bitnami || true # for mc
  unset MINIO_DATA_DIR MINIO_API_PORT_NUMBER MINIO_CONSOLE_PORT_NUMBER MINIO_SCHEME
fi
[ "${1:-}" != minio ] || shift

# A new volume has mode 1777, so that any user ID works. Other users must still not read the databases.
case "$*" in
first | join | "dwd run"*)
  if [ -k /var/lib/dwd ] && { [ "$1" != dwd ] || [ -e "$identity" ]; }; then
    mkdir -p /var/lib/dwd/data
    chmod -f o= /var/lib/dwd/data || true
  fi
  ;;
esac

# Selects the store for `docker exec CONTAINER dwctl`.
select_store() {
  current=/var/lib/dwd/.config/dwctl/current
  [ -s "$current" ] || { mkdir -p "${current%/*}" && echo "$1/operator" >"$current"; }
}

case "${1:?quickstart, server, first, join, invite, apply or a command}" in
--version | -version | -v)
  exec dwd --version
  ;;
--help | -h)
  exec dwd --help
  ;;
server | -*)
  # MinIO also takes options before the word `server`.
  command=
  for word in "$@"; do
    shift
    if [ "$word" = server ] && [ -z "$command" ]; then command=$word; else set -- "$@" "$word"; fi
  done
  # MinIO's image has its home in /root. A later --config-dir, or any --certs-dir, overrides this one.
  if [ -e /root/.minio/certs ] || { [ -e /root/.minio ] && [ ! -x /root/.minio ]; }; then
    set -- --config-dir /root/.minio "$@"
  fi
  select_store /var/lib/dwd/.server || true
  exec env --block-signal=TERM dwd "${command:?options need the command server}" --link /var/lib/dwd/.server "$@"
  ;;
quickstart)
  shift
  if [ ! -e "$store/dwd.toml" ]; then
    set -- --s3 "${DWD_LISTEN_S3:-0.0.0.0:7480}" --admin "${DWD_LISTEN_ADMIN:-0.0.0.0:7490}" "$@"
  fi
  select_store "$store"
  # Process 1 loses a signal that has no handler yet, unless it is blocked. dwd unblocks it.
  exec env --block-signal=TERM dwd quickstart --dir "$store" "$@"
  ;;
apply)
  # Kubernetes takes a minute or two to update a mounted ConfigMap.
  waited=0
  until echo "${3:?a checksum}  $2" | sha256sum --check --status 2>/dev/null; do
    [ "$waited" -lt 240 ] || { echo "$2 does not have the expected content after $waited s" >&2; exit 1; }
    waited=$((waited + 1))
    sleep 1
  done
  operator=$(mktemp -d)
  trap 'rm -rf "$operator"' EXIT
  dwd operator-issue helm --role admin --out "$operator" --config "$config" >/dev/null
  dwctl apply -f "$2" --context "$operator"
  exit 0
  ;;
first)
  [ -e "$identity" ] || dwd init --config "$config" --operator-dir /operator
  chmod -f go= /operator/* || true # fsGroup opens them to the group at every start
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
  umask 027 # every user can enter the volume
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
