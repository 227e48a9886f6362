"""Run real S3 clients against a cluster of three nodes: `make s3`, or `CLIENT=restic make s3` for one.

The clients have an environment of their own (`--python`); each file test_CLIENT.py drives one, and skips with a reason
where the client is not installed.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.daemons.harness import Cluster, Daemon
from tests.support.s3.certificate import self_signed

HERE = Path(__file__).parent
NODES = 3
DWCTL = {"DWD_DWCTL": str(Path(sys.executable).with_name("dwctl"))}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--python", type=Path, required=True, help="interpreter that has the clients")
    parser.add_argument("clients", nargs="*", help="only these; default: all")
    options = parser.parse_args()
    chosen = [str(HERE / f"test_{client}.py") for client in options.clients] or [str(HERE)]
    with tempfile.TemporaryDirectory(prefix="dwd-clients-") as scratch:
        cluster = Cluster(Path(scratch), NODES)
        try:
            cluster.up()
            with one_node_with_tls(cluster) as secure:
                done = subprocess.run(
                    [options.python.absolute(), "-m", "pytest", "-c", HERE / "pytest.ini", "-v", "-rs", *chosen],
                    env={**os.environ, **secure, **DWCTL, "DWD_S3_CLUSTER": str(cluster.root / "cluster.json")},
                    check=False,
                )
                cluster.wait_healthy()
        finally:
            cluster.down()
    sys.exit(done.returncode)


@contextmanager
def one_node_with_tls(cluster: Cluster) -> Iterator[dict[str, str]]:
    """Starts the last node anew with TLS, for clients that speak nothing else. Yields the environment that names it."""
    name, (certificate, key) = cluster.names[-1], self_signed(cluster.root)
    cluster.act("stop", name)
    with cluster.config(name).open("a") as settings:
        settings.write(f'\n[tls]\ns3_certificate = "{certificate}"\ns3_key = "{key}"\n')
    with Daemon(cluster.config(name), cluster.root / name / "dwd.log"):
        cluster.wait_healthy()
        yield {"DWD_S3_TLS_ADDRESS": cluster.node(name)["s3"], "DWD_S3_TLS_CERTIFICATE": str(certificate)}


if __name__ == "__main__":
    main()
