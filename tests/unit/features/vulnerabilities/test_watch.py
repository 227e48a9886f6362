"""When a node scans itself, and what it then says."""

from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import Conflict, Unavailable
from dwd.base.units import DAY_SECONDS
from dwd.features.vulnerabilities.api.messages import decode_scans, scans_message
from dwd.features.vulnerabilities.core.values import AdvisorySet
from dwd.features.vulnerabilities.online.lookup import Online
from dwd.meta.core.command_versions import TOO_EARLY
from tests.support.fakes.advisory_sources import osv, write_database
from tests.support.fakes.manual_clock import ManualClock
from tests.unit.features.vulnerabilities.rig import Rig

FLAW = osv("X-1", "kit", {"introduced": "0"}, {"fixed": "2"})


async def test_online_node_asks_weekly_also_across_restarts_and_sooner_in_doubt(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    answers = [AdvisorySet(), AdvisorySet(doubts=("down",)), AdvisorySet()]

    async def ask(*_: Any) -> AdvisorySet:
        return answers.pop(0)

    monkeypatch.setattr("dwd.features.vulnerabilities.inputs.ask", ask)
    rig = Rig(tmp_path, ManualClock(), source=Online(pip_audit="", osv_url="", nvd_url=""))
    assert await rig.verdict_after() == "clean"
    rig.restart()
    assert [await rig.verdict_after(days) for days in (6.9, 0.1, 0.001, 0.02)] == ["clean", *["unknown"] * 2, "clean"]


async def test_finding_outlives_a_damaged_database_and_a_restart_until_the_update(tmp_path: Path) -> None:
    rig = Rig(tmp_path, ManualClock())
    rig.publish()
    assert await rig.verdict_after() == "clean"
    rig.publish(FLAW)
    assert await rig.verdict_after() == "vulnerable"
    rig.database.write_text("damaged")
    rig.restart()
    assert await rig.verdict_after() == "vulnerable"
    rig.publish(FLAW)
    rig.version = "2"
    assert await rig.verdict_after() == "clean"
    assert rig.events == ["advisories.found", "advisories.cleared"]


async def test_ignore_ends_by_itself_and_a_bad_file_ignores_nothing(tmp_path: Path) -> None:
    (file := tmp_path / "ignore.toml").write_text('[[ignore]]\nid = "X-1"\nreason = "unused"\nuntil = 2023-11-15')
    rig = Rig(tmp_path, ManualClock(), ignore=file)
    rig.publish(FLAW)
    assert [await rig.verdict_after(days) for days in (0, 1, 1)] == ["tolerated", "tolerated", "vulnerable"]
    file.write_text("[[ignore")
    assert await rig.verdict_after() == "vulnerable"
    assert "is not valid TOML" in rig.watch.latest().doubts[0]


async def test_clean_scan_becomes_unknown_when_the_worker_stops(tmp_path: Path) -> None:
    rig = Rig(tmp_path, ManualClock())
    rig.publish()
    rig.plan.kept_at.write_text("damaged")
    assert await rig.verdict_after() == "clean"
    rig.clock.advance(9 * DAY_SECONDS)
    assert rig.watch.latest().verdict == "unknown"


async def test_finding_is_shown_without_a_quorum_and_recorded_later(tmp_path: Path) -> None:
    rig = Rig(tmp_path, ManualClock())
    rig.publish(FLAW)
    rig.refusal = Conflict(TOO_EARLY, "the node has just started")
    await rig.watch.work()
    rig.refusal = Unavailable("raft.no_quorum", "no quorum")
    with pytest.raises(Unavailable):
        await rig.watch.work()
    assert rig.watch.latest().verdict == "vulnerable"
    rig.refusal = None
    await rig.watch.work()
    assert rig.events == ["advisories.found"]


async def test_database_goes_stale_between_two_weekly_scans(tmp_path: Path) -> None:
    rig = Rig(tmp_path, ManualClock())
    rig.publish()
    assert [await rig.verdict_after(days) for days in (13, 2)] == ["clean", "unknown"]


async def test_older_database_clears_no_finding_and_is_never_clean(tmp_path: Path) -> None:
    rig = Rig(tmp_path, ManualClock())
    rig.publish()
    older = rig.database.read_bytes()
    rig.clock.advance(DAY_SECONDS)
    rig.publish(FLAW)
    assert await rig.verdict_after() == "vulnerable"
    for content in (older, b"damaged", older):
        rig.database.write_bytes(content)
        rig.restart()
        assert await rig.verdict_after() == "vulnerable"
    rig.version = "2"
    assert await rig.verdict_after() == "unknown"
    assert "is older than" in rig.watch.latest().doubts[0]
    rig.publish(FLAW)
    assert await rig.verdict_after() == "clean"


async def test_database_dated_in_the_future_does_not_outdate_the_next_one(tmp_path: Path) -> None:
    rig = Rig(tmp_path, ManualClock())
    write_database(rig.database, as_of_unix_ms=2 * rig.clock.unix_ms())
    assert await rig.verdict_after() == "unknown"
    rig.publish()
    assert await rig.verdict_after(1) == "clean"


async def test_clean_node_tells_others_what_was_not_checked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.features.vulnerabilities.core.matcher._OPAQUE", frozenset({"kit"}))
    rig = Rig(tmp_path, ManualClock())
    rig.publish()
    assert await rig.verdict_after() == "clean"
    (told,) = decode_scans(scans_message([rig.watch.latest()]))
    assert "inside kit were not checked" in told.notes[0]
