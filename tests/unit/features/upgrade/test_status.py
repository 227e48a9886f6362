"""What somebody is told who finds an upgrade that another has left."""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.migrations import Description, Kind
from dwd.base.releases import SERIES, Release
from dwd.features.upgrade.core.status import Waits, describe_rollback, find_upgrade_job, upgrade_status
from dwd.features.upgrade.core.values import Phase, Upgrade, UpgradeSpec
from dwd.meta.core.control.job_rows import JobState

RUNNING: Any = SimpleNamespace(job=7, kind="upgrade.roll", state=JobState.RUNNING)
PAUSED: Any = SimpleNamespace(job=7, kind="upgrade.roll", state=JobState.PAUSED)


def at(phase: Phase, **changes: Any) -> Upgrade:
    return replace(
        Upgrade(number=1, order=UpgradeSpec(target="1.1.0"), source="1.0.0", phase=phase, canary="n3"), **changes
    )


@pytest.mark.parametrize(
    ("upgrade", "job", "waits", "says", "command"),
    [
        (at(Phase.CANARY), RUNNING, Waits.ITSELF, "is testing the canary n3", "job watch j7"),
        (at(Phase.ROLLING), PAUSED, Waits.OPERATOR, "is paused", "resume, or dwctl upgrade rollback"),
        (at(Phase.ROLLING), None, Waits.OPERATOR, "has no running job", "resume, or dwctl upgrade rollback"),
        (at(Phase.STOPPED, reason="n2 is dead"), None, Waits.OPERATOR, "stopped: n2 is dead", "upgrade rollback"),
        (at(Phase.STOPPED, going_back=True), None, Waits.OPERATOR, "the rollback to 1.0.0", "upgrade resume"),
        (at(Phase.STOPPED), RUNNING, Waits.ITSELF, "is resuming", "j7"),
        (at(Phase.UPGRADED), None, Waits.FINALIZING, "is not finalized", "finalize, or dwctl upgrade rollback"),
        (
            at(Phase.UPGRADED, order=UpgradeSpec(target="1.1.0", auto_finalize_seconds=3600)),
            None,
            Waits.ITSELF,
            "will be finalized at 1970-01-01 01:00:00Z",
            "upgrade rollback",
        ),
        (at(Phase.FINALIZING), None, Waits.OPERATOR, "has no running job", "upgrade finalize"),
        (None, PAUSED, Waits.OPERATOR, "j7 (upgrade.roll) is paused", "upgrade resume"),
        (at(Phase.ROLLED_BACK), None, Waits.NOTHING, "no upgrade is in progress", ""),
    ],
)
def test_an_upgrade_says_what_it_waits_for_and_how_to_go_on(
    upgrade: Upgrade | None, job: Any, waits: Waits, says: str, command: str
) -> None:
    found = upgrade_status(upgrade, job, (), SERIES[0])
    assert (found.waits, says in found.summary, found.next.endswith(command)) == (waits, True, True), found


def test_nodes_that_were_switched_by_hand_are_noticed_without_a_record() -> None:
    old, new = Release.parse("1.0.0"), Release.parse("1.1.0")
    assert upgrade_status(None, None, (new, old), SERIES[0]).next == "dwctl upgrade plan 1.1.0"
    assert upgrade_status(None, None, (new,), SERIES[0]).waits is Waits.FINALIZING
    assert upgrade_status(None, None, (new,), SERIES[1]).waits is Waits.NOTHING


def test_a_node_that_runs_the_old_release_after_the_last_wave_needs_an_operator() -> None:
    found = upgrade_status(at(Phase.UPGRADED), None, (Release(1, 0, 0), Release(1, 1, 0)), SERIES[0])
    assert (found.waits, "upgrade resume" in found.next) == (Waits.OPERATOR, True)


def test_the_way_back_closes_only_once_an_irreversible_migration_is_active() -> None:
    table = Description(number=1, name="table", kind=Kind.COMMAND, scopes=(), version=18, checksum="")
    final = replace(table, number=2, irreversible="the old form is dropped")
    assert describe_rollback(at(Phase.UPGRADED), 17, [table, final]).startswith("open: a rollback returns to 1.0.0")
    assert "reverts 1 migration" in describe_rollback(at(Phase.FINALIZED), 18, [table])
    assert describe_rollback(at(Phase.FINALIZING), 18, [table, final]).startswith("closed: migration 2 (table)")
    assert describe_rollback(at(Phase.FINALIZED, source="1.1.0"), 18, [final]).startswith("open")
    assert not describe_rollback(at(Phase.ROLLED_BACK), 17, [])


def test_the_way_back_is_closed_when_the_upgrade_skipped_a_series() -> None:
    skipping = at(Phase.FINALIZED, order=UpgradeSpec(target="1.2.0"))
    assert describe_rollback(skipping, 18, []).startswith("closed: the upgrade skipped a series")
    assert describe_rollback(replace(skipping, source="1.1.3"), 18, []).startswith("open")


def test_the_newest_job_of_an_upgrade_counts() -> None:
    others: Any = [SimpleNamespace(job=9, kind="scrub"), SimpleNamespace(job=8, kind="upgrade.rollback")]
    assert find_upgrade_job([RUNNING, *others]) is others[1]
