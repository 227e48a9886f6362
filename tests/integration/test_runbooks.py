"""Every runbook that dwd ships, executed by dwctl on real daemons."""

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from dwd.features.runbooks.library import shipped
from tests.support.daemons.clients import client_at
from tests.support.daemons.federation import federation
from tests.support.daemons.harness import Cluster, clock, run, until

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
ALONE = "approvals=0"
BODY = bytes(range(256)) * 1024


@contextmanager
def filled(root: Path, nodes: int, *more: str) -> Iterator[tuple[Cluster, Any]]:
    cluster = Cluster(root, nodes)
    try:
        cluster.document = cluster.dwctl("dev", "up", "--nodes", str(nodes), "--dir", str(root), *more).good().json

        def placed() -> bool:
            layout, known = (cluster.dwctl(*verb).good().json for verb in (("layout", "show"), ("device", "list")))
            return any(epoch["devices"] == len(known["devices"]) for epoch in layout["epochs"])

        until("the layout has every device", placed)
        s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoint"], read_seconds=60)
        s3.create_bucket(Bucket="photos")
        s3.put_object(Bucket="photos", Key="cat", Body=BODY)
        yield cluster, s3
    finally:
        cluster.down()


def executed(cluster: Cluster, *words: str) -> dict[str, Any]:
    steps = cluster.dwctl("runbook", "run", *words, "--yes").good().json["steps"]
    assert not [step for step in steps if step["error"]]
    return {step["step"]: step for step in steps}


def halted(cluster: Cluster, *words: str) -> str:
    job = str(cluster.dwctl("runbook", "run", *words, "--yes", "--no-wait").good().json["job"])
    until("it waits", lambda: any(one["wants"] for one in cluster.dwctl("runbook", "status", job).good().json["steps"]))
    return job


def test_every_shipped_runbook_is_executed_here() -> None:
    elsewhere = {"damaged-objects": "test_damaged_objects.py", "leaked-key": "test_undo.py"}
    elsewhere |= {"mirror-switch": "test_mirror_clouds.py", "mirror-return": "test_mirror_clouds.py"}
    tests = Path(__file__).read_text()
    assert {name for name in shipped() if f'"{name}",' not in tests and f'"{name}")' not in tests} == set(elsewhere)
    for name, file in elsewhere.items():
        assert f'"runbook", "run", "{name}"' in Path(__file__).with_name(file).read_text()


def test_one_node_is_looked_after(tmp_path: Path) -> None:
    with filled(tmp_path / "one", 1, "--devices", "3", "--profile", "replica-2") as (cluster, s3):
        assert "(high)" in executed(cluster, "incident-opening", "title=smoke", "severity=high")["tell"]["text"]
        job = halted(cluster, "disk-full", "free_percent=100")
        cluster.dwctl("runbook", "answer", job, "accept").good()
        cluster.dwctl("runbook", "status", job, "--follow").good()

        job = halted(cluster, "key-rotation")
        assert cluster.dwctl("runbook", "approve", job, "--yes").code == 7
        cluster.act("kill", "n1")
        cluster.act("start", "n1")
        cluster.dwctl("operator", "add", "bob", "--role", "admin", "--out", str(tmp_path / "bob")).good()
        cluster.dwctl("runbook", "approve", job, "--yes", "--context", str(tmp_path / "bob")).good()
        assert "operator/bob" in cluster.dwctl("runbook", "status", job, "--follow", json_out=False).good().out

        device = cluster.dwctl("device", "list").good().json["devices"][0]["id"]
        job = halted(cluster, "array-rebuild", f"device={device}")
        cluster.dwctl("layout", "auto", "off").good()
        cluster.dwctl("job", "cancel", job, "--yes").good()
        assert "steps undone: 1" in cluster.dwctl("runbook", "status", job, "--follow").err
        assert executed(cluster, "configuration-rollback", ALONE)["apply"]["state"] == "done"
        version = cluster.dwctl("settings", "set", "layout.automatic=on", "scrub.period=14").good().json["version"]
        cluster.dwctl("settings", "set", "scrub.period=2").good()
        executed(cluster, "configuration-rollback", f"settings={version}", "layout=false", ALONE)
        assert cluster.dwctl("settings", "get", "scrub.period").good().json["value"] == "14"
        executed(cluster, "array-rebuild", f"device={device}", ALONE)
        executed(cluster, "certificate-renewal", "operators_minutes=1", ALONE)
        assert s3.get_object(Bucket="photos", Key="cat")["Body"].read() == BODY
        assert len(cluster.dwctl("runbook", "history", "array-rebuild").good().json["runs"]) == 2


def test_settings_stay_when_the_layout_cannot_be_rolled_back(tmp_path: Path) -> None:
    with filled(tmp_path / "one", 1, "--devices", "3", "--profile", "replica-2") as (cluster, _):

        def ask(*words: str) -> Any:
            return cluster.dwctl(*words).good().json

        def values() -> list[str]:
            return [ask("settings", "get", name)["value"] for name in ("scrub.period", "layout.automatic")]

        device = ask("device", "list")["devices"][0]["id"]
        ask("device", "drain", device, "--yes")
        ask("device", "undrain", device, "--yes")
        until("the device is back", lambda: ask("layout", "show")["epochs"][0]["devices"] == 3)
        ask("bucket", "set-profile", "photos", "replica-3", "--yes")  # the earlier layout is too small for it
        earlier = ask("settings", "set", "scrub.period=14")["version"]
        latest = ask("settings", "set", "scrub.period=2")["version"]
        words = ("configuration-rollback", f"settings={earlier}", ALONE)

        assert cluster.dwctl("runbook", "run", *words, "epoch=99", "--yes").code
        assert (ask("settings", "history")["version"], values()) == (latest, ["2", "on"])

        refused = cluster.dwctl("runbook", "run", *words, "--yes")
        assert "apply: " in refused.err
        assert "NOT undone" not in refused.err
        assert values() == ["2", "on"]

        ask("bucket", "set-profile", "photos", "replica-2", "--yes")
        assert executed(cluster, *words)["apply"]["state"] == "done"
        assert values() == ["14", "off"]


def test_no_other_layout_is_applied_when_the_earlier_settings_turn_on_automatic_layouts(tmp_path: Path) -> None:
    with filled(tmp_path / "one", 1, "--devices", "3", "--profile", "replica-2") as (cluster, _):

        def ask(*words: str) -> Any:
            return cluster.dwctl(*words).good().json

        device = ask("device", "list")["devices"][0]["id"]
        ask("device", "drain", device, "--yes")
        ask("device", "undrain", device, "--yes")
        until("the device is back", lambda: ask("layout", "show")["epochs"][0]["devices"] == 3)
        earlier = ask("settings", "set", "scrub.period=14")["version"]
        ask("settings", "set", "scrub.period=2")
        executed(cluster, "configuration-rollback", ALONE)  # the layout now lacks a device, which the worker would add
        epoch, slow = ask("layout", "show")["epoch"], tmp_path / "slow.yaml"
        source = shipped()["configuration-rollback"]
        slow.write_text(source.replace("  - id: apply", "  - {id: stall, wait: 12s}\n  - id: apply"))

        executed(cluster, str(slow), f"settings={earlier}", f"epoch={epoch - 2}", ALONE)
        assert ask("layout", "show")["epochs"][0]["devices"] == 2
        assert ask("settings", "get", "layout.automatic")["value"] == "off"


def test_objects_are_restored(tmp_path: Path) -> None:
    with filled(tmp_path / "one", 1) as (cluster, s3):
        (tmp_path / "repo").mkdir()
        recipient = cluster.dwctl("backup", "keygen", str(tmp_path / "key")).good().json["recipient"]
        cluster.dwctl("backup", "repo", "add", "safe", str(tmp_path / "repo"), "--recipient", recipient).good()
        cluster.dwctl("backup", "policy", "set", "all", "--repo", "safe", "--continuous").good()
        cluster.dwctl("job", "start", "backup.run", "policy=all", "--yes").good()
        what, at = (
            ("repo=safe", "bucket=photos"),
            f"at={datetime.fromtimestamp(clock.unix_ms() / 1000, UTC).isoformat()}",
        )
        executed(cluster, "bucket-restore", *what, "to_bucket=copy")
        executed(cluster, "object-restore", *what, "key=cat", "to_bucket=single")
        s3.put_object(Bucket="photos", Key="cat", Body=b"spoilt")
        back = ("point-in-time", *what, at, "overwrite=true", ALONE)
        until("the archive has that instant", lambda: cluster.dwctl("runbook", "run", *back, "--dry-run").good())
        executed(cluster, *back)
        for bucket in ("copy", "single", "photos"):
            assert s3.get_object(Bucket=bucket, Key="cat")["Body"].read() == BODY


def test_quorum_is_recovered(tmp_path: Path) -> None:
    with filled(tmp_path / "three", 3, "--profile", "replica-3") as (cluster, _):
        cluster.wait_whole()
        cluster.act("kill", "n2", "n3")

        def planned() -> Any:
            return cluster.dwctl("runbook", "run", "quorum-loss", "--dry-run").good().json["steps"][1]["output"]

        plan = until("the dry run has a plan", planned, seconds=180)
        cluster.dwctl("cluster", "recover", "apply", "--hash", plan, "--yes").good()
        until("it serves", lambda: cluster.status()["health"] != "unavailable")
        assert executed(cluster, "quorum-loss")["serving"]["output"] == cluster.status()["recovery_epoch"] > 0


def test_node_is_replaced_on_a_scratch_cluster(tmp_path: Path) -> None:
    words = ("runbook", "test", "node-replacement", "node=n2", "successor=n1", "--nodes", "2", "--json")
    assert run("dwctl.main", *words, env={"XDG_CONFIG_HOME": str(tmp_path)}).good().json["state"] == "done"


def test_own_runbook_is_tried_with_its_script(tmp_path: Path) -> None:
    book, seen = tmp_path / "own.yaml", tmp_path / "seen"
    book.write_text(
        "name: own\nparameters: {key: {secret: true}}\nsteps:\n- {id: who, ask: Who}\n"
        f"- run: echo $A $B | tee {seen}\n"
        "  with: {A: '${{ steps.who.answer }}', B: '${{ params.key }}'}\n"
    )
    words = ("runbook", "test", str(book), "--secret", "key=-", "--answer", "who=me", "--allow-scripts", "--json")
    ran = run("dwctl.main", *words, env={"XDG_CONFIG_HOME": str(tmp_path)}, stdin="hunter2\n").good()
    assert (seen.read_text(), ran.json["steps"][1]["output"]) == ("me hunter2\n", {"output": "me ***"})


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGHUP])
def test_run_goes_on_when_its_dwctl_was_interrupted_in_a_script(
    make_cluster: Callable[..., Cluster], tmp_path: Path, number: int
) -> None:
    cluster, book, begun = make_cluster(1), tmp_path / "dns.yaml", tmp_path / "begun"
    script = f"test -e {begun} || {{ touch {begun}; sleep 3600; }}"
    book.write_text(f"name: dns\nsteps:\n- run: '{script}'\n  idempotent: true\n")
    words = (sys.executable, "-m", "dwctl.main", "runbook", "run", str(book), "--allow-scripts", "--yes")
    with subprocess.Popen(words, env={**os.environ, **cluster.env}, stdout=subprocess.DEVNULL) as dwctl:
        try:
            until("the script runs", begun.exists)
        finally:
            dwctl.send_signal(number)
    assert dwctl.returncode == 130
    job = cluster.dwctl("runbook", "history", "-q", json_out=False).good().out.split()[0]
    assert cluster.dwctl("runbook", "status", job, "--follow", "--allow-scripts").good().json["state"] == "done"


def test_region_is_failed_over_and_back(tmp_path: Path) -> None:
    with federation(tmp_path / "world", "eu,us,ap", witness="ap") as world:
        eu = world.clusters["eu"]
        shown = until(
            "it can", lambda: eu.dwctl("runbook", "run", "region-failover", "--dry-run", json_out=False).good()
        )
        assert "eu pauses new writes until us has caught up" in shown.out
        assert not eu.dwctl("failover", "history").good().json["failovers"]
        executed(eu, "region-failover", ALONE)
        executed(eu, "region-failback", ALONE)
        assert [one["outcome"] for one in eu.dwctl("failover", "history").good().json["failovers"]] == ["done"] * 2
        world.dev("kill", "us")
        assert executed(eu, "region-failover", "region=us", "unplanned=true", ALONE)["fence"]["state"] == "done"
