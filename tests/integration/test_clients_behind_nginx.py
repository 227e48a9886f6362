"""The real clients of `make s3` share the address of one nginx, and no attack detector fires."""

import json
import os
import re
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from dwctl.dev.layout import free_ports
from tests.clients.run import DWCTL, HERE
from tests.integration.owasp import send
from tests.support.daemons.harness import Cluster, until
from tests.support.daemons.nginx import NGINX, running_nginx
from tests.support.s3.certificate import self_signed
from tests.support.sampling import by_form

ROOT = Path(__file__).parents[2]
PYTHON = ROOT / ".venv-s3/bin/python"
PROXY, PROBER = "127.68.0.1", "127.69.0.1"
LIGHT_CLIENTS = "test_boto3 or test_minio or test_obstore or test_s3cmd"
pytestmark = [
    pytest.mark.campaign,
    pytest.mark.skipif(NGINX is None or not PYTHON.exists(), reason="needs nginx and the clients of `make s3`"),
]


@contextmanager
def run_nginx(cluster: Cluster) -> Iterator[dict[str, str]]:
    """Runs the shipped configuration, and yields the environment that sends clients to it. dwd does not trust it."""
    root, (plain, secure) = cluster.root, free_ports(2)
    certificate, key = self_signed(root)
    site = (ROOT / "deploy/nginx/cluster.conf").read_text()
    site = site.replace("listen 443", f"proxy_bind {PROXY}; listen 127.0.0.1:{plain}; listen 127.0.0.1:{secure}")
    site = re.sub(r"\S+:7480", cluster.node("n1")["s3"], site)
    site = site.replace("/etc/nginx/s3.pem", str(certificate)).replace("/etc/nginx/s3.key", str(key))
    document = root / "proxied.json"
    s3 = {**cluster.document["s3"], "endpoint": f"http://127.0.0.1:{plain}"}
    document.write_text(json.dumps({**cluster.document, "s3": s3}))
    with running_nginx(root, site, secure):
        yield {
            "DWD_S3_CLUSTER": str(document),
            "DWD_S3_TLS_ADDRESS": f"127.0.0.1:{secure}",
            "DWD_S3_TLS_CERTIFICATE": str(certificate),
        }


@pytest.mark.parametrize("clients", ["Ray", "not Ray"])  # together they come close to the time limit of one test
def test_no_detector_fires_when_all_clients_share_a_proxy(make_cluster: Callable[..., Cluster], clients: str) -> None:
    def events() -> list[tuple[str, str]]:
        return [(one["detector"], one["address"]) for one in cluster.dwctl("security", "events").good().json["events"]]

    if clients != "Ray":
        clients = by_form(short=LIGHT_CLIENTS, long=clients)
    cluster = make_cluster(1)
    with run_nginx(cluster) as proxied:
        command = [PYTHON, "-m", "pytest", "-c", HERE / "pytest.ini", "-rsf", "--tb=short", "-k", clients, HERE]
        done = subprocess.run(command, env={**os.environ, **DWCTL, **proxied}, cwd=ROOT, check=False)
    # One deliberate detection shows that the detectors work, and have analyzed all earlier requests.
    for number in range(20):
        link = f"/?AWSAccessKeyId=made{number}&Signature=x&Expires=9999999999"
        send(cluster.node("n1")["s3"], "GET", link, source=PROBER)
    until("the prober is detected", lambda: ("enumeration", PROBER) in events())
    assert events() == [("enumeration", PROBER)]
    assert done.returncode == 0
