"""A node on a real FIPS provider, configured as the how-to page says. FIPS_MODULE is the path of its fips.so."""

import os
import re
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from dwctl import manual
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import Cluster

MODULE = os.environ.get("FIPS_MODULE", "")
PAGE = manual.read_markdown(manual.resolve_topic("run-in-fips-mode"))


@pytest.mark.campaign
@pytest.mark.skipif(not MODULE, reason="FIPS_MODULE names no provider")
def test_node_serves_in_fips_mode_and_does_not_start_without_the_provider(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    cluster = make_cluster(1)
    cluster.act("stop", "n1")
    config = cluster.config("n1")
    config.write_text(config.read_text() + "\n[crypto]\nfips = true\n")
    assert cluster.launch("n1").wait(timeout=60)
    assert "fips.no_provider" in cluster.log("n1")

    install = ["openssl", "fipsinstall", "-quiet", "-module", MODULE, "-out", str(tmp_path / "fipsmodule.cnf")]
    subprocess.run(install, check=True)
    (written,) = re.findall(r"```ini\n(.*?)```", PAGE, re.DOTALL)
    (tmp_path / "openssl.cnf").write_text(written.replace("/etc/dwd", str(tmp_path)))
    cluster.env |= {"OPENSSL_CONF": str(tmp_path / "openssl.cnf"), "OPENSSL_MODULES": str(Path(MODULE).parent)}
    cluster.act("start", "n1")
    cluster.wait_healthy()

    s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoints"][0])
    s3.create_bucket(Bucket="fips")
    s3.put_object(Bucket="fips", Key="a", Body=bytes(100_000), ServerSideEncryption="AES256")
    assert s3.get_object(Bucket="fips", Key="a")["Body"].read() == bytes(100_000)
    told = cluster.dwctl("compliance", "crypto").good().json
    assert told["fips_mode"]
    assert [one["name"] for one in told["libraries"] if one["in_fips_provider"]] == ["Python's OpenSSL"]
    assert not any("CHACHA" in suite for suite in told["tls_suites"])
