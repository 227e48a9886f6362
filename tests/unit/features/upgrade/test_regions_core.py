"""The decisions of an upgrade of regions: who may steer, and when a weight rises."""

from dataclasses import replace

import pytest

from dwd.base.errors import Conflict, InvalidArgument, PermissionDenied
from dwd.base.ids import RegionId
from dwd.base.regions import Federation, FederationConfig, Region
from dwd.features.upgrade.regions.core import claims
from dwd.features.upgrade.regions.core.spec import parse_rollout_spec
from dwd.features.upgrade.regions.core.traffic_ramp import advance_ramp, apply_approval
from dwd.features.upgrade.regions.core.values import (
    Approval,
    Consent,
    RegionalRollout,
    RegionProgress,
    RegionStage,
    RegionStep,
    Warrant,
)

EU, US, AP = (Region(number=RegionId(number), name=name) for number, name in enumerate(("eu", "us", "ap"), start=1))
WARRANT = Warrant(target="1.2.0", job=7, epoch=2)
ALLOWED = Consent(target="1.2.0")
BOTTOM = RegionStep(region="us", stage=RegionStage.RETURNING, percent=0)


def claim(consent: Consent, warrant: Warrant = WARRANT, asker: Region = EU) -> Consent:
    return replace(consent, claim=claims.acquire_claim(consent, warrant, asker=asker, own=US, after_upgrade=0))


def look(
    leg: RegionStep, *, held_ms: int = 1_000, misses: str = "", gates: tuple[int, ...] = (), in_step: bool = True
) -> RegionStep:
    progress = RegionProgress(percent=leg.percent, held_ms=held_ms, misses=misses)
    return advance_ramp(leg, progress, hold_ms=1_000, gates=gates, in_step=in_step)


def approve(leg: RegionStep, percent: int, region: str = "us") -> RegionStep:
    rollout = RegionalRollout(job=1, target="1.2.0", legs=(leg,))
    return apply_approval(rollout, region, Approval(percent=percent, by="ann", unix_ms=1)).get_step("us")


def test_weights_rise_rung_by_rung_when_nothing_holds_them() -> None:
    leg, seen = BOTTOM, []
    while leg.stage is RegionStage.RETURNING:
        leg = look(leg)
        seen.append(leg.percent)
    assert seen == [5, 10, 25, 50, 75, 100, 100]


@pytest.mark.parametrize("percent", [5, 100])
def test_weight_stays_when_it_was_not_held_long_enough(percent: int) -> None:
    leg = replace(BOTTOM, percent=percent)
    assert look(leg, held_ms=999) == leg


def test_weight_stays_when_the_region_lags_or_has_not_heard_of_it() -> None:
    leg = replace(BOTTOM, percent=10)
    assert look(leg, in_step=False) == leg
    assert advance_ramp(leg, RegionProgress(percent=5, held_ms=9_999), hold_ms=1, gates=(), in_step=True) == leg


def test_approval_opens_one_gate_only_when_it_is_repeated() -> None:
    waiting = look(BOTTOM, gates=(5, 10))
    assert (waiting.percent, waiting.awaits) == (0, 5)
    next_gate = look(look(approve(waiting, 5), gates=(5, 10)), gates=(5, 10))
    assert (next_gate.percent, next_gate.awaits) == (5, 10)
    assert approve(next_gate, 5) == next_gate


@pytest.mark.parametrize(("percent", "region"), [(50, "us"), (0, "us"), (5, "eu")])
def test_approval_is_refused_when_it_is_not_awaited(percent: int, region: str) -> None:
    with pytest.raises(Conflict, match=r"no approval of .* is pending"):
        approve(look(BOTTOM, gates=(5, 50)), percent, region)


@pytest.mark.parametrize("percent", [25, 100])
def test_clients_leave_until_an_operator_approves_when_an_slo_is_missed(percent: int) -> None:
    climbing = replace(BOTTOM, percent=percent, approvals=(Approval(percent=5, by="ann", unix_ms=1),))
    fallen = look(climbing, held_ms=0, misses="gets are failing")
    assert (fallen.percent, fallen.awaits, fallen.reason) == (0, 5, f"at {percent} % gets are failing")
    assert look(fallen) == fallen
    again = look(approve(fallen, 5))
    assert (again.percent, again.reason) == (5, "")


def test_minute_of_a_miss_is_not_judged_again_when_the_weight_rises_in_it() -> None:
    first = claim(ALLOWED).claim
    assert first is not None
    fallen = claims.with_traffic_weight(first, 0, 610_000)
    assert claims.with_traffic_weight(fallen, 5, 620_000).judged_since == 660
    assert claims.with_traffic_weight(fallen, 5, 790_000).judged_since == 780
    assert claims.with_traffic_weight(fallen, 0, 790_000) == fallen
    with pytest.raises(InvalidArgument):
        claims.with_traffic_weight(fallen, 101, 0)


@pytest.mark.parametrize("consent", [Consent(), Consent(target="1.3.0")])
def test_other_region_is_refused_when_this_one_has_not_allowed_the_release(consent: Consent) -> None:
    with pytest.raises(PermissionDenied, match="does not allow"):
        claim(consent)
    assert claim(consent, asker=US).live_claim


def test_runner_changes_nothing_when_its_heir_was_heard() -> None:
    held, stale = claim(ALLOWED), replace(WARRANT, epoch=1)
    with pytest.raises(Conflict, match="newer job runner"):
        claim(held, stale)
    assert claims.release_claim(held, stale, asker=EU, upgraded=False) == held


def test_second_region_is_refused_until_the_first_has_ended() -> None:
    held = claim(ALLOWED)
    with pytest.raises(Conflict, match="of region eu"):
        claim(held, asker=AP)
    assert claims.release_claim(held, WARRANT, asker=AP, upgraded=False) == held
    assert claim(claims.release_claim(held, WARRANT, asker=EU, upgraded=False), asker=AP).live_claim


def test_late_request_is_refused_when_its_job_has_ended() -> None:
    ended = claims.release_claim(claim(ALLOWED), WARRANT, asker=EU, upgraded=False)
    with pytest.raises(Conflict, match="withdrawn from"):
        claim(ended)
    assert claim(ended, replace(WARRANT, job=8, epoch=1)).live_claim


def test_consent_ends_when_the_region_was_upgraded() -> None:
    assert claims.release_claim(claim(ALLOWED), WARRANT, asker=EU, upgraded=True).target == ""


def test_witnesses_go_first_and_the_own_region_last_when_none_is_named() -> None:
    charter = FederationConfig(identity="x", revision=1, regions=(EU, replace(US, witness=True), AP))
    turns = parse_rollout_spec({"target": "1.2.0"}).order_regions(Federation(own=AP, charter=charter))
    assert [one.name for one in turns] == ["us", "eu", "ap"]


@pytest.mark.parametrize(
    "wrong",
    [
        {"hold": "-1"},
        {"hold": "99999"},
        {"approve": "7"},
        {"approve": "none,5"},
        {"approve": ""},
        {"regions": "eu,eu"},
        {"canary": "n1"},
        {"colour": "blue"},
        {"target": "next"},
    ],
)
def test_arguments_are_refused_when_they_are_wrong(wrong: dict[str, str]) -> None:
    with pytest.raises(InvalidArgument):
        parse_rollout_spec({"target": "1.2.0", **wrong})
