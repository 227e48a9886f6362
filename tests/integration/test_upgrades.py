"""Upgrades of real daemons between real wheels, while clients work: `make upgrade-campaign`."""

import json
import sys
import zipfile
from contextlib import closing, suppress
from pathlib import Path

import apsw
import pytest
from obstore.exceptions import BaseError

from dwd.base.units import format_duration
from perf.harness.federation import store_of
from perf.upgrade import wheels
from perf.upgrade.interruptions import absences, most_away
from perf.upgrade.lab import BUCKET, KEY, Lab, dwd, founded, outcome, stock
from perf.upgrade.wheels import CRASHING, FAILING, LEAKING, NEXT, SLOW, TAGGED, THIS
from tests.support import child_processes
from tests.support.daemons.clients import client_at, content
from tests.support.daemons.upgrading import (
    AT_ONCE,
    NEXT_VERSION,
    QUICKLY,
    RATE,
    SPARSE_RATE,
    TAGGED_VERSION,
    THIS_VERSION,
    await_release,
    await_requests,
    await_rest,
    await_upgrade,
    eventually,
    obeying_switch,
    phase,
    require_no_failure,
    require_tag,
    serving,
    versions,
)

pytestmark = pytest.mark.campaign
WENT_BACK, BLOCKED = 1, 4
SOAK_SECONDS = 60


def upgrade(lab: Lab, release: str) -> None:
    lab.ask("upgrade", "start", release, *AT_ONCE)
    assert set(lab.releases().values()) == {release}


def roll_back(lab: Lab, release: str) -> None:
    lab.ask("upgrade", "rollback", "--yes")
    assert set(lab.releases().values()) == {release}
    lab.await_whole()


def restart(lab: Lab, name: str) -> None:
    """A stop marks the node's data with the active version."""
    lab.act("stop", name)
    lab.act("start", name)


def ask_database(path: Path, statement: str) -> int:
    with closing(apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READONLY)) as database:
        return int(database.execute(statement).get)


def test_no_request_fails_when_the_tagged_release_is_upgraded_taken_back_and_finalized(tmp_path: Path) -> None:
    with serving(tmp_path, TAGGED, THIS, NEXT) as (lab, traffic):
        upgrade(lab, THIS)
        assert versions(lab) == {TAGGED_VERSION}
        roll_back(lab, TAGGED)
        upgrade(lab, THIS)
        assert lab.ask("upgrade", "start", NEXT, *AT_ONCE, code=8)["error"]["code"] == "upgrade.under_way"
        lab.ask("upgrade", "finalize", "--yes")
        assert versions(lab) == {THIS_VERSION}
        history = lab.ask("upgrade", "history")["upgrades"]
        assert [one["phase"] for one in history] == ["finalized", "rolled back"]
    require_no_failure(traffic)
    assert most_away(absences(traffic.seen)) == 1


def test_two_nodes_are_upgraded_from_the_tagged_release_without_interruption(tmp_path: Path) -> None:
    require_tag()
    with obeying_switch(), founded(tmp_path / "lab", stock(TAGGED, THIS), TAGGED, nodes=2) as lab:
        lab.ask("settings", "set", "blocks.one_node_writes=on")
        with lab.traffic(RATE) as traffic:
            await_requests(traffic)
            upgrade(lab, THIS)
            lab.ask("upgrade", "finalize", "--yes")
            await_requests(traffic)
        require_no_failure(traffic)
        assert traffic.read_back()
        assert traffic.seen.wrong == []


def test_tagged_release_is_refused_after_finalizing_until_a_rollback_has_undone_that(tmp_path: Path) -> None:
    with serving(tmp_path, TAGGED, THIS) as (lab, traffic):
        upgrade(lab, THIS)
        lab.ask("upgrade", "finalize", "--yes")
        restart(lab, "n2")
        refused = lab.activate("n2", TAGGED, check=False)
        assert refused.returncode
        assert "finalized" in refused.stderr
        lab.await_whole()
        assert lab.ask("slo", "explain", "availability")["standing"]["downtime_seconds"] == 0
        roll_back(lab, TAGGED)
        assert versions(lab) == {TAGGED_VERSION}
    require_no_failure(traffic)


def test_one_repository_continues_through_mixed_releases_a_rollback_and_finalizing(tmp_path: Path) -> None:
    with serving(tmp_path, TAGGED, THIS, rate=SPARSE_RATE) as (lab, _):
        s3, bodies = client_at(lab.document["s3"], lab.document["s3"]["endpoint"]), {}
        s3.create_bucket(Bucket="saved")
        recipient = lab.ask("backup", "keygen", str(tmp_path / "key"))["recipient"]
        lab.ask("backup", "repo", "add", "vault", str(tmp_path / "vault"), "--recipient", recipient)
        lab.ask("backup", "policy", "set", "all", "--repo", "vault", "--bucket", "saved", "--continuous")

        def back_up_and_restore(stage: str) -> None:
            lab.await_whole()
            for size in (100, 4_000, 300_000):
                bodies[key := f"{stage}-{size}"] = content(stage, size)
                s3.put_object(Bucket="saved", Key=key, Body=bodies[key])
            lab.ask("backup", "run", "all")
            lab.ask("backup", "verify", "vault", "--depth", "content")
            lab.ask("restore", "vault", "--bucket", "saved", "--to-bucket", stage, "--yes")
            assert {key: s3.get_object(Bucket=stage, Key=key)["Body"].read() for key in bodies} == bodies

        back_up_and_restore("tagged")
        lab.activate("n1", THIS)
        back_up_and_restore("mixed")
        upgrade(lab, THIS)
        back_up_and_restore("upgraded")
        lab.ask("upgrade", "rollback", "--yes")
        lab.await_whole()
        if lab.releases()["n1"] != TAGGED:  # the upgrade did not switch this node
            lab.activate("n1", TAGGED)
        back_up_and_restore("rolled-back")
        assert set(lab.releases().values()) == {TAGGED}
        upgrade(lab, THIS)
        lab.ask("upgrade", "finalize", "--yes")
        back_up_and_restore("finalized")


def test_next_release_migrates_online_and_has_no_way_back_once_finalized(tmp_path: Path) -> None:
    with serving(tmp_path, THIS, NEXT) as (lab, traffic):
        lab.ask("upgrade", "start", NEXT, *AT_ONCE)
        roll_back(lab, THIS)
        lab.ask("upgrade", "start", NEXT, *AT_ONCE)
        assert "no way back" in json.dumps(lab.ask("upgrade", "finalize", "--dry-run"))
        lab.ask("upgrade", "finalize", "--yes")
        assert versions(lab) == {NEXT_VERSION}
        await_requests(traffic)
        data = lab.folder / "n2" / "data"
        (shard,) = (data / "groups").glob("group-*0001/*/state.db")
        assert ask_database(shard, "SELECT count(*) FROM sizes")
        assert ask_database(shard, "SELECT (SELECT sum(size) FROM sizes) = (SELECT sum(size) FROM objects)")
        assert "no way back" in json.dumps(lab.ask("upgrade", "rollback", "--yes", code=BLOCKED))
        restart(lab, "n2")
        assert lab.activate("n2", THIS, check=False).returncode
    require_no_failure(traffic)


def test_series_cannot_be_skipped_while_the_cluster_runs(tmp_path: Path) -> None:
    with serving(tmp_path, TAGGED, THIS, NEXT) as (lab, _):
        refused = lab.activate("n1", NEXT, check=False)
        assert refused.returncode
        assert "skipped" in refused.stderr
        lab.activate("n1", THIS)
        lab.await_whole()
        blocked = lab.ask("upgrade", "start", NEXT, *AT_ONCE, code=BLOCKED)
        assert "versions" in blocked["error"]["message"]
        assert lab.releases() == {"n1": THIS, "n2": TAGGED, "n3": TAGGED}


@pytest.mark.parametrize(
    ("release", "reason"),
    [(SLOW, "it is slow"), (LEAKING, "memory usage keeps growing"), (FAILING, "its error rate is")],
)
def test_canary_goes_back_by_itself_when_its_release_has_a_fault(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, release: str, reason: str
) -> None:
    if release == LEAKING:  # the daemon itself must leak; a later test covers its worker
        monkeypatch.setenv(child_processes.SWITCH, "0")
    with serving(tmp_path, THIS, release) as (lab, traffic):
        lab.ask("upgrade", "start", release, "--canary", "n2", "--soak", f"{SOAK_SECONDS}s", *QUICKLY, code=WENT_BACK)
        found = lab.upgrade()["upgrade"]
        assert (found["phase"], reason in found["reason"]) == ("rolled back", True), found
        await_release(lab, THIS)
    assert {one.node for one in absences(traffic.seen)} == {"n2"}
    require_no_failure(traffic)


def test_canary_goes_back_by_itself_when_it_crashes_late_in_its_soak(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(child_processes.SWITCH, "0")  # the daemon itself must crash
    with serving(tmp_path, THIS, CRASHING) as (lab, traffic):
        lab.ask("upgrade", "start", CRASHING, "--canary", "n2", "--soak", f"{SOAK_SECONDS}s", *QUICKLY, "--no-wait")
        last = {f"n2 is being monitored for another {format_duration(seconds)}" for seconds in range(SOAK_SECONDS // 4)}
        await_upgrade(lab, "the soak is nearly over", lambda found: found["job"]["blocker"] in last)
        with suppress(BaseError):
            store_of({**lab.document["s3"], "endpoint": lab.document["s3"]["endpoints"][1]}, BUCKET).get(wheels.POISON)
        assert phase(await_rest(lab)) == "rolled back"
        await_release(lab, THIS)
    assert {one.node for one in absences(traffic.seen)} == {"n2"}


@pytest.mark.parametrize(("release", "reason"), [(CRASHING, "gateway worker exited"), (LEAKING, "keeps growing")])
def test_canary_goes_back_when_its_worker_has_the_fault(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, release: str, reason: str
) -> None:
    monkeypatch.setenv(child_processes.SWITCH, "1")
    with serving(tmp_path, THIS, release) as (lab, _):
        lab.ask("upgrade", "start", release, "--canary", "n2", "--soak", f"{SOAK_SECONDS}s", *QUICKLY, "--no-wait")
        await_upgrade(lab, "the canary soaks", lambda found: found["job"]["step_name"] == "soak")
        canary = store_of({**lab.document["s3"], "endpoint": lab.document["s3"]["endpoints"][1]}, BUCKET)

        def serves() -> bool:
            workers = lab.ask("worker", "gateways")["gateway_workers"]
            return [one["state"] for one in workers] == ["serving"] * len(lab.names)

        eventually("the workers serve", serves)
        with suppress(BaseError, FileNotFoundError):
            canary.get(wheels.POISON)
        assert phase(await_rest(lab)) == "rolled back"
        assert reason in lab.upgrade()["upgrade"]["reason"]
        await_release(lab, THIS)


def test_one_of_two_operators_upgrades_and_the_other_resumes_what_was_left(tmp_path: Path) -> None:
    with serving(tmp_path, THIS, NEXT, rate=SPARSE_RATE) as (lab, traffic):
        operators = {name: tmp_path / name for name in ("ada", "bob")}
        for name, folder in operators.items():
            lab.ask("operator", "add", name, "--role", "admin", "--out", str(folder))
        start = ("upgrade", "start", NEXT, "--soak", "20s", *QUICKLY, "--no-wait")
        started = {name: lab.dwctl(*start, operator=folder) for name, folder in operators.items()}
        codes = {name: outcome(process)[0] for name, process in started.items()}
        first, second = sorted(codes, key=codes.__getitem__)
        assert (codes[first], bool(codes[second])) == (0, True)
        await_upgrade(lab, "the canary soaks", lambda found: found["job"]["step_name"] == "soak")
        lab.ask("upgrade", "pause", operator=operators[first])

        def left() -> dict[str, str]:
            found = lab.ask("upgrade", "status", operator=operators[second])
            return found["needs_operator"] and found

        found = eventually("it waits for an operator", left)
        assert first in found["upgrade"]["by"]
        assert "dwctl upgrade resume" in found["next"]
        assert sorted(lab.releases().values()) == [THIS, THIS, NEXT]
        lab.ask("upgrade", "resume", operator=operators[second])
        assert [one["phase"] for one in lab.ask("upgrade", "history")["upgrades"]] == ["upgraded"]
    require_no_failure(traffic)
    assert sorted(one.node for one in absences(traffic.seen)) == lab.names


def test_artefact_is_not_installed_when_its_signature_or_its_wheel_is_wrong(tmp_path: Path) -> None:
    stock(THIS)
    wheel, slots = wheels.wheel(THIS), tmp_path / "slots"
    dwd("slot", "trust", f"{KEY}.pub", "--slots", slots)
    dwd("slot", "keygen", tmp_path / "stranger.key")
    dwd("slot", "pack", wheel, "--key", tmp_path / "stranger.key", "--out", tmp_path / "foreign.slot")
    with (
        zipfile.ZipFile(wheel.with_name(f"dwd-{THIS}.slot")) as signed,
        zipfile.ZipFile(tmp_path / "changed.slot", "w") as changed,
    ):
        for name in signed.namelist():
            held = signed.read(name)
            changed.writestr(name, held[:-1] + bytes([held[-1] ^ 1]) if name.endswith(".whl") else held)
    for name, reason in (("foreign.slot", "sign"), ("changed.slot", wheel.name)):
        refused = dwd("slot", "install", tmp_path / name, "--slots", slots, "--libraries", sys.prefix, check=False)
        assert (bool(refused.returncode), reason in refused.stderr) == (True, True), refused.stderr
        assert not list(slots.glob(f"*{THIS}"))
