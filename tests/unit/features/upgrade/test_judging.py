"""The decisions of an upgrade that need no cluster: its arguments, its waves, its canary and its SLOs."""

from collections.abc import Sequence
from dataclasses import replace

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.ids import GroupId, NodeId, Stamp
from dwd.base.json_form import to_json
from dwd.base.policy import Goal
from dwd.base.slo.objectives import Indicator, Objective
from dwd.base.units import MIB, natural_sort_key
from dwd.features.slo.core.burns import Burn, describe_breach, spans_before_and_after
from dwd.features.upgrade.core.arguments import parse_spec
from dwd.features.upgrade.core.canary import (
    Served,
    SoakCursor,
    describe_child_failure,
    describe_memory_leak,
    describe_regression,
    has_restarted,
    summarize_soak,
)
from dwd.features.upgrade.core.snapshot import ClusterSnapshot, NodeSnapshot
from dwd.features.upgrade.core.values import Method, OnFailure, UpgradeSpec
from dwd.features.upgrade.core.waves import choose_canary, forecast_waves
from dwd.meta.core.control.jobs import CURSOR_BYTES_MAX
from dwd.meta.core.control.rows import Domain, Liveness, NodeAddresses, NodeRow
from dwd.meta.core.control.slo_counters.commands import TallySum


def snapshot(*nodes: str) -> ClusterSnapshot:
    """Each node is written "ZONE/RACK GROUP GROUP...", with the groups that it leads. They are n1, n2 and so on."""
    found = {}
    for number, text in enumerate(nodes, 1):
        place, *leads = text.split()
        zone, _, rack = place.partition("/")
        row = NodeRow(
            node=NodeId(number),
            name=f"n{number}",
            addresses=NodeAddresses(grpc="", s3="", admin=""),
            domain=Domain(zone=zone, rack=rack),
            sealing_key=b"",
            sealed_keyring=b"",
            liveness=Liveness.UP,
            liveness_since=Stamp(0),
            joined=Stamp(0),
        )
        found[row.name] = NodeSnapshot(row=row, release="1.0.0", leads=frozenset(GroupId(int(one)) for one in leads))
    return ClusterSnapshot(nodes=found, groups={}, short=0)


def waves(
    seen: ClusterSnapshot,
    goal: Goal,
    *,
    done: str = "",
    at_once: int | None = None,
    sequence: Sequence[str] | None = None,
) -> str:
    found = forecast_waves(seen, seen.nodes.keys() - {done}, goal=goal, at_once=at_once, sequence=sequence)
    return " ".join("+".join(one.name for one in wave) for wave in found)


def test_arguments_become_an_order() -> None:
    assert parse_spec({"target": "1.1.0"}, method=Method.HOOK) == UpgradeSpec(target="1.1.0", method=Method.HOOK)
    given = {"target": "2.0.0", "soak": "0", "on_failure": "rollback", "waive": "disk, backups", "auto_finalize": "0"}
    assert parse_spec(given) == UpgradeSpec(
        target="2.0.0",
        soak_seconds=0,
        on_failure=OnFailure.ROLLBACK,
        waived=("backups", "disk"),
        auto_finalize_seconds=0,
    )


@pytest.mark.parametrize(
    "bad",
    [{"target": "1.1"}, {"hook": "/bin/sh"}, {"soak": "-1"}, {"soak": "10m"}, {"at_once": "0"}, {"method": "ssh"}],
)
def test_bad_arguments_are_refused_with_a_hint(bad: dict[str, str]) -> None:
    with pytest.raises(InvalidArgument) as raised:
        parse_spec({"target": "1.1.0", **bad})
    assert raised.value.hint


def test_zone_that_was_begun_is_finished_followers_come_first_and_control_last() -> None:
    seen = snapshot("a 0", "a 1 2", "b 3", "b", "c 4", "c")
    assert waves(seen, Goal.NODE, done="n6") == "n5 n4 n3 n2 n1"


def test_waves_are_as_wide_as_the_weakest_goal_allows_and_hold_a_third_at_most() -> None:
    seen = snapshot("a/1 0", "a/1", "a/2", "b/1", "b/1", "b/2", "b/2", "c/1", "c/2")
    assert waves(seen, Goal.ZONE) == "n4+n5+n6 n7 n8+n9 n2+n3 n1"
    assert waves(seen, Goal.RACK) == "n4+n5 n6+n7 n8 n9 n2 n3 n1"
    assert waves(seen, Goal.ZONE, at_once=2) == "n4+n5 n6+n7 n8+n9 n2+n3 n1"
    for goal in (Goal.NONE, Goal.DEVICE, Goal.NODE):
        assert "+" not in waves(seen, goal)


def test_a_platform_decides_the_order_and_the_canary() -> None:
    seen = snapshot("a", "a", "a", "b", "b", "b 0")
    sequence = sorted(seen.nodes, key=natural_sort_key, reverse=True)
    assert waves(seen, Goal.ZONE, sequence=sequence) == "n6 n5 n4 n3 n2 n1"
    assert choose_canary(seen, "1.1.0", wanted="", sequence=sequence) == "n6"
    with pytest.raises(InvalidArgument, match="the platform upgrades n6 first"):
        choose_canary(seen, "1.1.0", wanted="n1", sequence=sequence)


def test_canary_does_not_lead_control_unless_it_is_named() -> None:
    seen = snapshot("a 0", "b 1", "c")
    assert [choose_canary(seen, "1.1.0", wanted=one, sequence=None) for one in ("", "n1")] == ["n2", "n1"]


def served(node: str, *, requests: int = 1_000, errors: int = 0, ms: float = 10, operation: str = "Get") -> Served:
    return Served(node=node, operation=operation, requests=requests, errors=errors, seconds=ms / 1000)


@pytest.mark.parametrize(
    ("own", "peer", "fault"),
    [
        (served("n1", errors=20), served("n2"), "its error rate is 2.0%, compared with 0.0% on its peers"),
        (served("n1", errors=9), served("n2"), ""),
        (served("n1", requests=10, errors=4), served("n2"), ""),
        (served("n1", errors=200), served("n2", errors=100), ""),
        (served("n1", ms=40), served("n2"), "it is slow: the p90 latency of Get is 40 ms"),
        (served("n1", ms=20), served("n2", ms=1), ""),
        (served("n1", ms=2_000), served("n2", ms=1_000), ""),
        (served("n1", ms=900, requests=19), served("n2"), ""),
        (served("n1", ms=900, operation="Put"), served("n2"), ""),
    ],
)
def test_canary_is_judged_against_its_peers(own: Served, peer: Served, fault: str) -> None:
    found = describe_regression([own, peer], "n1")
    assert found.startswith(fault)
    assert bool(found) == bool(fault)


def test_evidence_says_what_could_not_be_judged() -> None:
    assert "too few requests" in summarize_soak([served("n2")], "n1", SoakCursor(seconds=600))
    assert summarize_soak([served("n1"), served("n2")], "n1", SoakCursor(seconds=600)).endswith(
        "10 min, based on 1000 requests"
    )


def watched(own_mib: Sequence[int], peer_mib: Sequence[int]) -> SoakCursor:
    watch, seen = SoakCursor(), snapshot("a", "b")
    for own, peer in zip(own_mib, peer_mib, strict=True):
        nodes = {
            "n1": replace(seen.nodes["n1"], release="1.1.0", memory_bytes=own * MIB),
            "n2": replace(seen.nodes["n2"], memory_bytes=peer * MIB),
        }
        watch = watch.with_observation(replace(seen, nodes=nodes), "n1", seconds=2, now_ms=0)
    return watch


def test_only_growth_that_goes_on_and_that_peers_lack_is_a_leak() -> None:
    flat, rising = [200] * 300, list(range(200, 500))
    assert "keeps growing" in describe_memory_leak(watched(rising, flat))
    assert len(to_json(watched(rising, flat))) < CURSOR_BYTES_MAX / 8
    assert not describe_memory_leak(watched(rising, rising)), "the load grows"
    assert not describe_memory_leak(watched([min(one, 380) for one in rising], flat)), "a cache has filled"
    assert not describe_memory_leak(watched(rising, [500] * 300)), "it warms up to what its peers hold"


@pytest.mark.parametrize(("age", "fault"), [(1, "its worker exited"), (150, "its worker exited"), (3600, "")])
def test_only_a_child_that_failed_during_the_soak_counts(age: float, fault: str) -> None:
    node = replace(snapshot("a/1").nodes["n1"], child_failure="worker exited", child_failure_age_seconds=age)
    assert describe_child_failure(SoakCursor(looks=9, seconds=100, seen_unix_ms=0), node, 60_000) == fault


def test_restart_is_seen_however_long_nobody_looked() -> None:
    watch = SoakCursor(looks=1, uptime_seconds=30, seen_unix_ms=0)
    assert has_restarted(watch, 2, 4_000)
    assert has_restarted(watch, 100, 600_000)
    assert not has_restarted(watch, 630, 600_000)
    assert not has_restarted(SoakCursor(), 1, 600_000)


@pytest.mark.parametrize(
    ("indicator", "before", "since", "burns"),
    [
        (Indicator.AVAILABILITY, (0, 0), (1_000, 15), True),
        (Indicator.AVAILABILITY, (0, 0), (1_000, 14), False),
        (Indicator.AVAILABILITY, (0, 0), (10, 9), False),
        (Indicator.AVAILABILITY, (1_000, 50), (1_000, 90), False),
        (Indicator.LATENCY, (1_000, 0), (1_000, 900), True),
        (Indicator.LATENCY, (0, 0), (1_000, 900), False),
    ],
)
def test_objective_burns_only_when_it_does_far_worse_than_allowed_and_than_before(
    indicator: Indicator, before: tuple[int, int], since: tuple[int, int], burns: bool
) -> None:
    objective = Objective(name="x", indicator=indicator, target=0.999)
    sums = [TallySum(total=total, bad=bad) for total, bad in (before, since)]
    assert bool(describe_breach([Burn(objective=objective, before=sums[0], since=sums[1])])) is burns


def test_objectives_are_judged_over_the_last_minutes_and_never_before_the_upgrade() -> None:
    assert [(one.start, one.end) for one in spans_before_and_after(6_000, 6_030)] == [(2_400, 6_000), (6_000, 6_090)]
    assert spans_before_and_after(6_000, 9_010)[1].start == 8_700
