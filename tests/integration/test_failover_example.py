"""examples/region_failover.py, on two real regions under a writing client."""

import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from dwctl import Client
from tests.support.daemons.federation import Federation, federation

EXAMPLE = Path(__file__).parents[2] / "examples" / "region_failover.py"
pytestmark = pytest.mark.integration


def run_example(world: Federation) -> subprocess.CompletedProcess[str]:
    """The regions' directories serve as their contexts."""
    maintenance = [sys.executable, "-m", "dwctl.main", "region", "list", "--context", "eu"]
    return subprocess.run(
        [sys.executable, EXAMPLE, "eu", "us", *maintenance],
        cwd=world.root,
        env={**os.environ, **world.clusters["us"].env},
        capture_output=True,
        text=True,
        check=False,
        timeout=400,
    )


def write_until(world: Federation, stopped: threading.Event) -> dict[str, str]:
    """Writes to both regions in turn, so that both pauses meet writes. Returns who acknowledged each key."""
    regions, acknowledged = ["eu", "us"], {}
    while not stopped.wait(0.02):
        key = str(len(acknowledged))
        try:
            world.s3[regions[0]].put_object(Bucket="shop", Key=key, Body=key.encode())
            acknowledged[key] = regions[0]
        except ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] != 503:
                raise
        regions.reverse()
    return acknowledged


@pytest.mark.slow
def test_example_refuses_an_unready_region_and_loses_no_write(tmp_path: Path) -> None:
    assert len(EXAMPLE.read_text().splitlines()) < 40
    with federation(tmp_path) as world, Client(tmp_path / "eu") as client, ThreadPoolExecutor(1) as threads:
        world.bucket("shop")
        recipient = world.dwctl("eu", "backup", "keygen", str(tmp_path / "key")).good().json["recipient"]

        def add_backups(region: str) -> None:
            folder = str(tmp_path / f"vault-{region}")
            world.dwctl(region, "backup", "repo", "add", "vault", folder, "--recipient", recipient).good()
            world.dwctl(
                region, "backup", "policy", "set", "nightly", "--repo", "vault", "--schedule", "0 2 * * *"
            ).good()

        add_backups("eu")
        refused = run_example(world)
        assert (refused.returncode, "in us: " in refused.stderr) == (1, True), refused.stderr
        assert not client.list_failovers().failovers
        add_backups("us")
        world.dwctl("us", "backup", "run", "nightly").good()

        stopped = threading.Event()
        writer = threads.submit(write_until, world, stopped)
        try:
            finished = run_example(world)
        finally:
            stopped.set()
        assert finished.returncode == 0, finished.stderr
        assert "secondary of us" in finished.stdout
        assert [failover.manner for failover in client.list_failovers().failovers] == ["back", "planned"]
        assert set(writer.result().values()) == {"eu", "us"}
        for key in writer.result():
            for region in world.s3:
                world.arrives(region, "shop", key, key.encode())
