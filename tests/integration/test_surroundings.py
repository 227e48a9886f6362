"""A node on unusual mounts and wildcard addresses. Each test has its own namespaces, which needs root."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
PRELUDE = """
ip link set lo up
mkdir disk mount
start() {
  dwd quickstart "$@" >log 2>&1 &
  until grep -q Ctrl-C log; do kill -0 $! || { cat log; exit 1; }; sleep 0.2; done
}
stop() { kill $!; wait $!; rm log; }
status() { curl -gs -o /dev/null -w '%{http_code} ' "$@"; }
"""


def run_script(directory: Path, program: str, script: str) -> str:
    if os.geteuid() or not shutil.which(program):
        pytest.skip(f"needs root and {program}")
    command = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child", "sh", "-ec", PRELUDE + script]
    environment = {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "HOME": str(directory)}
    result = subprocess.run(
        command, cwd=directory, env=environment, capture_output=True, text=True, check=False, timeout=240
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def test_wildcards_serve_both_families_and_the_console_needs_its_setting(tmp_path: Path) -> None:
    script = """
    ip address add 10.99.0.1/32 dev lo; ip address add 10.99.0.2/32 dev lo
    for published in false true; do
      export DWD_REST_PUBLISHED_ON_LOOPBACK=$published
      start --dir disk --s3 :9000 --admin '[::]:9001' --grpc :9002
      for host in 127.0.0.1 '[::1]'; do status "$host:9000/minio/health/live"; status "$host:9001/"; done
      for name in localhost 10.99.0.2; do status --interface 10.99.0.1 -H "Host: $name" 10.99.0.2:9001/ui/sign-in; done
      dwctl bucket list --context disk/operator >/dev/null
      stop
      echo
    done
    """
    assert run_script(tmp_path, "curl", script).splitlines() == ["200 302 200 302 403 403 ", "200 302 200 302 200 403 "]


def test_store_starts_on_a_mount_with_fixed_modes_only_when_allowed(tmp_path: Path) -> None:
    script = """
    bindfs --perms=a+rwx --chmod-deny disk mount
    dwd quickstart --dir mount 2>&1 || true
    export DWD_ALLOW_READABLE_KEYS=true
    start --dir mount
    dwctl bucket list --context mount/operator
    stop
    """
    assert "set DWD_ALLOW_READABLE_KEYS=true" in run_script(tmp_path, "bindfs", script)


def test_store_starts_on_a_new_mergerfs_when_the_hint_is_followed(tmp_path: Path) -> None:
    script = """
    mkdir disk/lost+found disk/@eaDir
    mergerfs -o cache.files=off,minfreespace=1M "$PWD/disk" mount
    export DWD_NODE_DATA_DIR=$PWD/mount
    timeout 60 dwd quickstart --dir store 2>&1 || true
    umount mount
    mergerfs -o cache.files=auto-full,minfreespace=1M "$PWD/disk" mount
    start --dir store
    stop
    """
    assert "cache.files=auto-full" in run_script(tmp_path, "mergerfs", script)


def test_node_and_gateway_workers_start_in_the_middle_of_a_certificate_renewal(tmp_path: Path) -> None:
    script = """
    for name in old new; do
      openssl req -x509 -newkey ec -pkeyopt group:P-256 -nodes -subj /CN=localhost -keyout $name.key -out $name.pem
    done
    export DWD_TLS_S3_CERTIFICATE=$PWD/s3.pem DWD_TLS_S3_KEY=$PWD/old.key DWD_GATEWAY_WORKERS=0
    cp old.pem s3.pem
    start --dir disk
    until [ -e disk/identity/tls-s3.sealed ]; do sleep 0.2; done
    stop
    cp new.pem s3.pem
    DWD_GATEWAY_WORKERS=1
    start --dir disk
    status --cacert old.pem https://localhost:7480/minio/health/live
    grep -c 'keeping the old certificate' log
    stop
    """
    assert run_script(tmp_path, "openssl", script) == "200 2\n"


def test_ipv6_wildcard_is_served_when_another_program_has_the_port_on_ipv4(tmp_path: Path) -> None:
    script = """python -c 'if True:
    import asyncio, socket
    from dwd.net.http.sockets import open_listening_sockets
    other = socket.create_server(("0.0.0.0", 9000))
    own = asyncio.run(open_listening_sockets("::", 9000, 5, copies=2))
    socket.create_connection(("::1", 9000))
    try:
        asyncio.run(open_listening_sockets("::", 9000, 5, copies=2))
    except OSError as error:
        print(error)
    '"""
    warning, second_start = run_script(tmp_path, "ip", script).splitlines()
    assert "listening only on IPv6" in warning
    assert "already in use" in second_start
