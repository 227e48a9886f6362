"""doctor, top and debug on real daemons."""

import json
import os
import signal
import tarfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from dwctl.dev.cluster import fetch_http_status
from dwctl.dev.layout import DevFolder
from dwctl.dev.processes import live_pid
from perf.demos import misconfigure
from tests.integration.faulty import Faulty
from tests.integration.screens import Terminal
from tests.support.daemons.harness import Cluster, running, until
from tests.support.fakes.doctor import CHECKS
from tests.support.fakes.secrets import planted_secrets

OF_THIS_MACHINE = ("disk-full", "slow-sync", "swap", "processors", "memory", "silent-device", "failing-worker")
"""What a loaded machine or an earlier test may truly show."""


def faults(cluster: Cluster, *skipped: str) -> dict[str, str]:
    """Returns the evidence of each check that warns."""
    report = cluster.dwctl("doctor", *(f"--skip={name}" for name in (*OF_THIS_MACHINE, *skipped))).json
    return {
        check["name"]: "; ".join(f"{one['subject']}: {one['evidence']}" for one in check["findings"])
        for check in report["checks"]
        if check["state"] in {"warning", "critical"}
    }


def files_of(path: Path) -> dict[str, str]:
    with tarfile.open(path) as tar:
        return {one.name.partition("/")[2]: tar.extractfile(one).read().decode() for one in tar}


def refused_request(cluster: Cluster, name: str) -> None:
    assert fetch_http_status(cluster.node(name)["s3"], "/no-such-bucket/key") in {403, 404}


def test_top_fits_and_follows_keys_when_the_terminal_is_resized(six: Cluster) -> None:
    with Terminal(six.env, "top", "--interval", "0.2", columns=80, lines=24) as screen:
        screen.shows("6/6 nodes", "^>n1 +up", "^ n6 +up", "2 shards", "3 traffic", "4 jobs", "5 alerts", "6 events")
        screen.shows("q quit")
        screen.press("r\r")
        screen.shows("─ node n6 ─", "device [0-9a-f]{8} +active", "dwctl why n6")
        screen.press("\r")
        screen.resize(200, 50)
        screen.shows("^ node +state +zone .* version", "pressure .* keys", "^ control +working", "─{150}")
        until("a request is seen", lambda: refused_request(six, "n3") or any(map(is_refusal, screen.lines())))
        screen.resize(40, 12)
        screen.press("/n4\r")
        screen.shows("nodes · 1 ", "^>n4 +up")
        screen.press("q")
        assert (screen.ended(), screen.is_restored()) == (0, True)


def is_refusal(line: str) -> bool:
    words = line.split()
    return words[:1] == ["GetObject"] and words[1] == words[2] != "0"


@pytest.mark.slow
def test_bundle_holds_every_node_and_the_doctor_when_all_answer(six: Cluster, tmp_path: Path) -> None:
    assert six.dwctl("debug", "bundle", str(tmp_path / "b.tar.gz")).good().json["missing"] == []
    files = files_of(tmp_path / "b.tar.gz")
    for name in six.names:
        assert json.loads(files[f"nodes/{name}/machine.json"])["node"] == name
        assert json.loads(files[f"nodes/{name}/log.jsonl"].splitlines()[-1])["node"] == name
        assert "dwd_raft_commits" in files[f"nodes/{name}/metrics.txt"]
        assert "LoopLag.run" in files[f"nodes/{name}/stacks.txt"]
    assert f"{len(CHECKS)} checks on 6 nodes" in files["doctor.txt"]
    assert "incomplete" not in files["doctor.txt"]
    assert not any(six.document["s3"]["secret_key"] in text for text in files.values())


@pytest.mark.slow
def test_perf_measures_every_part_and_leaves_nothing_when_a_node_is_named(six: Cluster) -> None:
    measured = six.dwctl("debug", "perf", "--node", "n2").good().json["measured"]
    found = {one["part"]: {figure["measure"] for figure in one["figures"] if figure["value"] > 0} for one in measured}
    assert found == {
        "disk": {"sync 4 KiB", "write", "read"},
        "network": {"round trip", "send"},
        "codec": {"encode", "rebuild", "checksum"},
        "commit": {"commit", "quorum read"},
    }
    assert measured[0]["figures"][0]["target"] == str(six.data("n2").resolve())
    assert list(six.data("n2").glob("tmp*")) == []  # other files come and go while the node runs


@pytest.mark.campaign
def test_doctor_finds_the_five_when_five_misconfigurations_are_planted(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(3)
    folder = DevFolder(root=cluster.root)
    assert faults(cluster) == {}
    assert cluster.dwctl("doctor", "--skip", "nothing").json["error"]["code"] == "doctor.no_check"
    misconfigure.plant(folder)
    found = until("the five are found", lambda: (now := faults(cluster)).keys() == misconfigure.PLANTED.keys() and now)
    assert found["clock"].startswith(("n2: the clock is 42.", "n2: the clock is 41."))
    assert found["descriptors"].startswith("n3: the limit is 1,024 file descriptors")
    assert found["settings-differ"] == "raft.lease_reads: false on n1, n2; true on n3"
    assert found["paused-worker"] == "n1: blocks.repair is paused"
    assert found["no-redundancy"].startswith(f"bucket {misconfigure.BUCKET}: profile none")
    assert cluster.dwctl("doctor").code == 1
    misconfigure.mend(folder)
    until("nothing is found", lambda: faults(cluster) == {})


@pytest.fixture
def faulty(tmp_path: Path) -> Iterator[Faulty]:
    cluster = Faulty(tmp_path / "faulty", 3)
    running.append(cluster)
    try:
        yield cluster.up()
    finally:
        cluster.down()
        running.remove(cluster)


@pytest.mark.campaign
def test_diagnosis_goes_on_when_nodes_are_cut_off_hang_or_die(faulty: Faulty, tmp_path: Path) -> None:
    def bundle(name: str, *options: str) -> tuple[dict[str, Any], dict[str, str]]:
        return faulty.dwctl("debug", "bundle", str(tmp_path / name), *options).exits(0, 5).json, files_of(
            tmp_path / name
        )

    text, secret = planted_secrets()["API token"]
    faulty.dwctl("bucket", "create", "photos").good()
    faulty.dwctl("object", "delete", "photos", "--prefix", text, "--yes").good()
    faulty.dwctl("bucket", "survive", "photos", "node").good()
    assert secret in bundle("open", "--no-redact")[1]["cluster/jobs.json"]
    assert not any(secret in content for content in bundle("redacted")[1].values())

    n1, n2, n3 = (faulty.node(name)["id"] for name in faulty.names)
    faulty.obey(cut=[[n2, n3]])
    until("the cut is found", lambda: "n2: can reach n3 only through n1" in faults(faulty).get("broken-link", ""))
    links = {node["node"]: node["links"] for node in faulty.dwctl("node", "links").exits(1).json["nodes"]}
    assert [(one["to"], one["state"], one["via"]) for one in links["n2"]] == [
        ("n1", "direct", ""),
        ("n3", "indirect", "n1"),
    ]
    faulty.obey(cut=[[n1, n3], [n2, n3], [n3, n1], [n3, n2]])
    until("n3 is missed", lambda: {"node-down", "survival-goal"} <= faults(faulty).keys())
    assert json.loads(bundle("cut")[1]["nodes/n3/machine.json"])["unreached"].keys() == {"n1", "n2"}

    faulty.obey()
    faulty.act("kill", "n2")
    faulty.act("pause", "n3")
    until("the lost quorum is found", lambda: "1 of 3 voters are reachable" in faults(faulty).get("no-leader", ""))
    manifest, files = bundle("alone")
    assert {"nodes/n2/log.jsonl", "nodes/n3/log.jsonl"} <= {one["name"] for one in manifest["missing"]}
    assert {"nodes/n1/log.jsonl", "doctor.txt", "status.txt"} <= files.keys()
    assert "unavailable" in faulty.dwctl("top", "--interval", "0.2", json_out=False).good().out
    assert faulty.dwctl("debug", "perf", "--only", "commit").code == 1


@pytest.mark.campaign
def test_top_wakes_no_shard_and_outlives_its_node(
    make_cluster: Callable[..., Cluster], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DWD_RAFT_HIBERNATE_SECONDS", "2")  # top asks four times as often
    cluster = make_cluster(3)
    with Terminal(cluster.env, "top", "--interval", "0.5", columns=120, lines=40) as screen:
        screen.shows("^ 1 +asleep")
        screen.process.send_signal(signal.SIGTSTP)
        until("the terminal is given back", screen.is_restored)
        until("top stands still", lambda: ") T " in Path(f"/proc/{screen.process.pid}/stat").read_text())
        screen.resize(120, 40)
        screen.process.send_signal(signal.SIGCONT)
        screen.shows("^ 1 +asleep")
        os.kill(live_pid(DevFolder(root=cluster.root), "n1"), signal.SIGSTOP)
        screen.shows("out of date")
        screen.press("?")
        screen.shows("─ keys ─")
        screen.press("?")
        screen.shows("2/3 nodes", "^>n1 +(down|unreachable)")
        cluster.act("resume", "n1")
        screen.shows("3/3 nodes")
        cluster.act("kill", "n2")
        screen.shows("^ n2 +down", "n2 stopped responding")
        screen.press("\x03")
        assert screen.ended() == 130
        assert "\x1b[?1049l" in screen.sent[-40:]
