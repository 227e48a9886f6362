"""Real daemons of two releases under a real supervisor."""

import os
import signal
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from perf.upgrade.wheels import TAGGED, THIS, wheel
from tests.support.daemons.harness import Cluster, Ran, dwd, until

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
NEW_SETTING = "[s3]\nof_a_later_release = true"


@pytest.fixture
def supervised(tmp_path: Path) -> Iterator[Cluster]:
    key, artefact, slots = (str(tmp_path / name) for name in ("key", "old.slot", "slots"))
    dwd("slot", "keygen", key).good()
    dwd("slot", "pack", str(wheel(TAGGED)), "--key", key, "--out", artefact).good()
    dwd("slot", "trust", f"{key}.pub", "--slots", slots).good()
    dwd("slot", "install", artefact, "--slots", slots, "--libraries", sys.prefix).good()
    dwd("slot", "adopt", sys.prefix, "--slots", slots).good()
    cluster = Cluster(tmp_path / "cluster", 1)
    cluster.options = ("--slots", slots)
    try:
        yield cluster.up()
    finally:
        cluster.down()


def slot(cluster: Cluster, *words: str) -> Ran:
    return dwd("slot", *words, "--config", str(cluster.config("n1")), *cluster.options, "--json")


def listed(cluster: Cluster) -> Any:
    return slot(cluster, "list").good().json


def state(pid: int) -> str:
    """Returns the letter of proc(5), and Z also for a process that is gone."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except FileNotFoundError:
        return "Z"


def test_node_switches_both_ways_and_lives_and_dies_with_its_supervisor(supervised: Cluster, tmp_path: Path) -> None:
    (tmp_path / "kept").write_text("written under the first release")
    supervised.dwctl("bucket", "create", "photos").good()
    supervised.dwctl("object", "cp", str(tmp_path / "kept"), "dwd://photos/kept").good()
    for release in (THIS, TAGGED):
        assert slot(supervised, "activate", release).good().json == {"active": release, "serves": True}
        daemon = listed(supervised)["pid"]
        assert f"/{release}/bin/python" in Path(f"/proc/{daemon}/cmdline").read_text()
        supervised.dwctl("object", "cp", "dwd://photos/kept", str(tmp_path / release)).good()
        assert (tmp_path / release).read_text() == "written under the first release"

    os.kill(listed(supervised)["pid"], signal.SIGKILL)
    until("the crash is counted", lambda: listed(supervised)["crashes"] == 1)
    daemon = until("the daemon runs again", lambda: listed(supervised)["pid"])
    supervised.act("pause", "n1")
    until("the daemon is frozen with its supervisor", lambda: state(daemon) == "T")
    supervised.act("resume", "n1")
    os.kill(supervised.node("n1")["pid"], signal.SIGKILL)
    until("the daemon dies with its supervisor", lambda: state(daemon) == "Z")
    supervised.act("start", "n1")
    assert [listed(supervised)[key] for key in ("active", "crashes")] == [TAGGED, 1]


def test_daemon_keeps_serving_when_the_other_release_refuses_the_settings(supervised: Cluster) -> None:
    slot(supervised, "activate", THIS).good()
    daemon = listed(supervised)["pid"]
    settings = supervised.config("n1")
    settings.write_text(settings.read_text().replace("[s3]", NEW_SETTING))
    assert "of_a_later_release" in slot(supervised, "activate", TAGGED).err
    assert f"{TAGGED} failed to load: exit code 2" in slot(supervised, "activate", TAGGED, "--force").err
    assert [listed(supervised)[key] for key in ("active", "pid")] == [THIS, daemon]
