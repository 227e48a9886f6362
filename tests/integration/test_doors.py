"""Tokens over gRPC, rates, refusals and probes, as real daemons have them."""

import re
import ssl
from pathlib import Path
from urllib.request import urlopen

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from dwctl.context import read_cluster
from dwctl.dev.cluster import fetch_http_status
from dwctl.dev.layout import free_ports
from tests.support.daemons.harness import Cluster, run, until
from tests.support.s3.certificate import self_signed

pytestmark = [pytest.mark.integration, pytest.mark.campaign]


def test_dwctl_works_with_a_token_until_it_is_revoked(tmp_path: Path) -> None:
    cluster, address = Cluster(tmp_path / "c", 1), f"127.0.0.1:{free_ports(1)[0]}"
    cluster.env["DWD_LISTEN_TOKENS"] = address
    out = tmp_path / "bearer"
    try:
        token = cluster.up().dwctl("token", "create", "ci", "--role", "operator").good().json
        authority = read_cluster(cluster.root / "cluster.json").authority
        login = ("dwctl.main", "context", "login", address, f"--authority={authority}", f"--out={out}")
        assert "not known" in run(*login, env=cluster.env, stdin=token["secret"][:-20] + "x" * 20).err
        assert not out.exists()
        run(*login, env=cluster.env, stdin=token["secret"]).good()
        bearer = "--context=bearer"
        cluster.dwctl("cluster", "status", bearer).good()
        assert cluster.dwctl("context", "show", bearer).good().json["nodes"] == [address]
        cluster.dwctl("bucket", "create", "made", bearer).good()
        assert "access.role" in str(cluster.dwctl("user", "create", "eve", bearer).json)
        cluster.dwctl("token", "revoke", token["id"], "--yes").good()
        until("it is refused", lambda: "revoked_token" in str(cluster.dwctl("bucket", "list", bearer).json))
        assert token["secret"] not in cluster.log("n1")
    finally:
        cluster.down()


def test_refusals_are_counted_when_a_user_sends_bad_policies_too_fast(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, 1)
    cluster.env |= {"DWD_S3_REQUESTS_PER_SECOND": "0.0001", "DWD_S3_BURST": "5"}
    try:
        key = cluster.up().document["s3"]
        s3 = boto3.client(
            "s3",
            endpoint_url=key["endpoint"],
            aws_access_key_id=key["access_key"],
            aws_secret_access_key=key["secret_key"],
            config=Config(region_name=key["region"], retries={"max_attempts": 0}),
        )
        s3.create_bucket(Bucket="data")
        for code in (*["MalformedPolicy"] * 4, "SlowDown"):
            with pytest.raises(ClientError, match=code):
                s3.put_bucket_policy(Bucket="data", Policy='{"Version": "1"}')
        with urlopen(f"http://{cluster.node('n1')['admin']}/metrics", timeout=60) as answer:
            metrics = answer.read().decode()
        assert re.search(r'(?m)^dwd_validation_refused_total.*rule="version".* 4', metrics)
        assert re.search(r"(?m)^dwd_gateway_limited_total.* 1", metrics)
    finally:
        cluster.down()


def test_node_starts_but_is_not_ready_when_it_is_drained(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, 2, profile="none")
    try:
        admin = cluster.up().node("n2")["admin"]
        cluster.dwctl("node", "drain", "n2", "--yes").good()
        cluster.act("stop", "n2")
        cluster.act("start", "n2")
        probes = ("/health/started", "/health/ready")
        until("it has only started", lambda: [fetch_http_status(admin, probe) for probe in probes] == [200, 503])
        cluster.dwctl("node", "undrain", "n2", "--yes").good()
        until("it is ready", lambda: fetch_http_status(admin, "/health/ready") == 200)
    finally:
        cluster.down()


def test_development_node_starts_with_a_certificate_on_its_admin_port(tmp_path):
    cluster, (certificate, key) = Cluster(tmp_path / "c", 1), self_signed(tmp_path)
    cluster.env |= {"DWD_TLS_ADMIN_CERTIFICATE": str(certificate), "DWD_TLS_ADMIN_KEY": str(key)}
    try:
        url = f"https://{cluster.up().node('n1')['admin']}/health/ready"
        with urlopen(url, timeout=30, context=ssl.create_default_context(cafile=certificate)) as answer:
            assert answer.status == 200
    finally:
        cluster.down()
