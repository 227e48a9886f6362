"""The scripts of docs/regions.md#script-a-failover, run as an operator would."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.daemons.federation import Federation, federation

SCRIPTS = Path(__file__).parents[2] / "deploy" / "scripts"
pytestmark = pytest.mark.campaign


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Federation]:
    with federation(tmp_path_factory.mktemp("world"), "eu,us,ap", witness="ap") as made:
        made.s3["eu"].put_object(Bucket=made.bucket("shop"), Key="k", Body=b"kept")
        yield made


def script(world: Federation, name: str, *words: str, code: int = 0) -> str:
    """Runs a script beside the regions' directories, which serve as their contexts. Returns its output."""
    path = os.pathsep.join((str(Path(sys.executable).parent), os.environ["PATH"]))
    environment = {**os.environ, **world.clusters["us"].env, "PATH": path}
    done = subprocess.run(
        [SCRIPTS / name, *words],
        cwd=world.root,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
        timeout=400,
    )
    assert done.returncode == code, done.stderr
    return done.stdout


def manners(world: Federation) -> list[str]:
    return [one["manner"] for one in world.dwctl("us", "failover", "history").good().json["failovers"]]


def test_clients_are_elsewhere_when_the_maintenance_runs(world: Federation) -> None:
    said = script(world, "maintain-region.sh", "eu", "us", "dwctl", "region", "list", "--context", "eu")
    assert "secondary of us" in said
    assert manners(world)[:2] == ["back", "planned"]


def test_report_is_filed_in_silence_when_the_backup_restores(world: Federation, tmp_path: Path) -> None:
    script(world, "prove-backup.sh", "vault", "nightly", str(tmp_path), code=3)
    recipient = world.dwctl("us", "backup", "keygen", str(tmp_path / "key")).good().json["recipient"]
    world.dwctl("us", "backup", "repo", "add", "vault", str(tmp_path / "vault"), "--recipient", recipient).good()
    world.dwctl("us", "backup", "policy", "set", "nightly", "--repo", "vault").good()
    assert not script(world, "prove-backup.sh", "vault", "nightly", str(tmp_path))
    (report,) = tmp_path.glob("*.pdf")
    assert report.read_bytes().startswith(b"%PDF")


def test_region_is_fenced_once_and_only_when_it_is_lost(world: Federation) -> None:
    assert not script(world, "fail_over_if_lost.py", "eu", "us")
    world.dev("kill", "eu")
    try:
        world.dwctl("us", "wait", "region/eu=unhealthy").good()
        script(world, "fail_over_if_lost.py", "us", "eu", "0s", code=5)
        assert json.loads(script(world, "fail_over_if_lost.py", "eu", "us", "1s"))["rto_seconds"] > 0
        assert not script(world, "fail_over_if_lost.py", "eu", "us", "1s")
        assert manners(world).count("unplanned") == 1
    finally:
        world.dev("start", "eu")
    world.dwctl("us", "wait", "region/eu=active", "region/eu=healthy").good()
    world.dwctl("us", "failover", "back", "eu", "--yes").good()
