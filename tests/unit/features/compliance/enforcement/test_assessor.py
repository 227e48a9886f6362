"""The state of a check follows from its probe and its self-test, and the ledger keeps how it went."""

import pytest

from dwd.base.errors import Unavailable
from dwd.base.formats.compliance import CheckFinding, CheckId, NotRefused, Scope, State
from dwd.features.compliance.enforcement import check_store
from dwd.features.compliance.enforcement.assessor import OUTAGE_MS, RETEST_MS, RETRY_MS, Assessor
from dwd.features.compliance.enforcement.core.history import GAP_MS, NOT_ENABLED, CheckStatus
from tests.support.features.compliance import BROKEN, Told
from tests.unit.features.compliance.enforcement.conftest import PHI, Clinic

SWITCH = "compliance.hipaa@bucket/phi"


async def tls(assessor: Assessor, scope: Scope = PHI) -> CheckStatus:
    return next(one for one in await assessor.store.read_check_statuses(scope) if one.check is CheckId.TLS)


async def test_check_is_enforced_only_when_its_self_test_ran_and_was_refused(clinic: Clinic) -> None:
    check = Told()
    assessor, rounds = clinic.assessing({CheckId.TLS: check})
    await rounds.work()
    assert not clinic.meta.view.has_records("compliance.sheet")
    await clinic.enable()
    failures = {
        Unavailable("test.down", "no door"): State.NOT_ASSESSED,
        TimeoutError(): State.NOT_ASSESSED,
        KeyError("a bug"): State.NOT_ASSESSED,
        NotRefused("test.open", "it went through"): State.VIOLATED,
        None: State.ENFORCED,
    }
    for check.failure, state in failures.items():
        clinic.clock.advance(RETRY_MS / 1000)
        await rounds.work()
        assert (await tls(assessor)).state is state
    others = [one for one in await assessor.store.read_check_statuses(PHI) if one.check is not CheckId.TLS]
    assert {one.state for one in others} == {State.NOT_ASSESSED}
    kept, tests = assessor.store.find_cached(PHI), check.tests
    clinic.clock.advance(30)
    await rounds.work()
    assert (assessor.store.find_cached(PHI), check.tests) == (kept, tests)
    for _ in range(RETEST_MS // OUTAGE_MS):
        clinic.clock.advance(OUTAGE_MS / 1000)
        await rounds.work()
    assert check.tests == tests + 1


async def test_history_tells_violations_gaps_and_the_time_without_the_framework(clinic: Clinic) -> None:
    check, clock = Told(), clinic.clock
    assessor, rounds = clinic.assessing({CheckId.TLS: check})
    began = clock.unix_ms()
    await clinic.enable()
    for check.finding in (None, BROKEN, CheckFinding(state=State.VIOLATED, why="it is worse")):
        clock.advance(1)
        await rounds.work()
    assert ((found := await tls(assessor)).since_ms, found.why) == (began + 2_000, "it is worse")
    check.finding = None
    clock.advance(1)
    await rounds.work()
    clock.advance(3_600)
    assert (await tls(assessor, Scope(framework=PHI.framework))).state is State.NOT_ASSESSED
    assert (await assessor.store.read_periods(PHI, from_ms=began, to_ms=clock.unix_ms()))[CheckId.TLS][-1].gap
    await rounds.work()
    clock.advance(1)
    await clinic.set(SWITCH, "")
    await rounds.work()
    spans = (await assessor.store.read_periods(PHI, from_ms=began, to_ms=clock.unix_ms() + 1))[CheckId.TLS]
    assert [(one.from_ms - began, one.state, one.why, one.gap) for one in spans] == [
        (0, State.NOT_ASSESSED, NOT_ENABLED, False),
        (1_000, State.ENFORCED, "", False),
        (2_000, State.VIOLATED, "it is broken", False),
        (3_000, State.VIOLATED, "it is worse", False),
        (4_000, State.ENFORCED, "", False),
        (4_001, State.NOT_ASSESSED, "no assessment ran", True),
        (3_604_000, State.ENFORCED, "", False),
        (3_605_000, State.NOT_ASSESSED, NOT_ENABLED, False),
    ]
    changes = [
        one for one in clinic.trail.acts if (one.action, one.target) == ("compliance:StateChanged", "hipaa/transit.tls")
    ]
    assert [(one.before, one.after) for one in changes[:2]] == [("", "enforced"), ("enforced", "violated")]


@pytest.mark.parametrize(("limit", "entries"), [("ENTRIES_KEPT", 2), ("ALL_ENTRIES_KEPT", 4)])
async def test_violation_that_was_trimmed_away_is_a_gap_whatever_other_scopes_say(
    clinic: Clinic, monkeypatch: pytest.MonkeyPatch, limit: str, entries: int
) -> None:
    monkeypatch.setattr(check_store, limit, entries)
    check, everywhere = Told(), Scope(framework=PHI.framework)
    assessor, _ = clinic.assessing({CheckId.TLS: check})
    await clinic.enable(everywhere)
    await clinic.enable()
    await assessor.assess(everywhere)
    began = clinic.clock.unix_ms()
    for check.finding in (BROKEN, None, BROKEN, None):
        await assessor.assess(PHI)
        clinic.clock.advance(1)
    await assessor.store.trim(PHI)
    spans = await assessor.store.read_periods(PHI, from_ms=began, to_ms=began + 1_000)
    assert [(one.state, one.gap) for one in spans[CheckId.TLS]] == [(State.NOT_ASSESSED, True)]


@pytest.mark.parametrize(("limit", "shows_violation"), [(5, True), (4, True), (3, False)])
async def test_history_of_a_disabled_scope_is_trimmed_too(
    clinic: Clinic, monkeypatch: pytest.MonkeyPatch, limit: int, shows_violation: bool
) -> None:
    monkeypatch.setattr(check_store, "DISABLED_ENTRIES_KEPT", limit)
    assessor, rounds = clinic.assessing({CheckId.TLS: (check := Told())})
    await clinic.enable(Scope(framework=PHI.framework, bucket="lobby"))
    await clinic.enable()
    began = clinic.clock.unix_ms()
    for check.finding in (BROKEN, None, BROKEN, None):
        await assessor.assess(PHI)
        clinic.clock.advance(1)
    await clinic.set(SWITCH, "")
    await assessor.close(PHI)
    await rounds.work()
    (span,) = (await assessor.store.read_periods(PHI, from_ms=began, to_ms=began + 1_000))[CheckId.TLS]
    assert (span.state, span.gap) == ((State.VIOLATED, False) if shows_violation else (State.NOT_ASSESSED, True))


async def test_ledger_tells_since_when_a_scope_is_enabled_without_a_break(clinic: Clinic) -> None:
    assessor, _ = clinic.assessing({CheckId.TLS: (check := Told())})
    await clinic.enable()
    await assessor.assess(PHI)
    for _ in range(2):
        clinic.clock.advance(1)
        await assessor.close(PHI)
        clinic.clock.advance(1)
        again = (await assessor.assess(PHI)).looked_ms
    clinic.clock.advance(2 * GAP_MS / 1000)
    check.finding = BROKEN
    await assessor.assess(PHI)
    assert await assessor.store.enabled_since(PHI) == again


async def test_framework_that_is_switched_off_by_hand_is_violated_and_not_forgotten(clinic: Clinic) -> None:
    assessor, rounds = clinic.assessing({CheckId.TLS: Told()})
    await clinic.enable()
    await rounds.work()
    await clinic.set_by_hand(SWITCH, "")
    await rounds.work()
    assert {one.state for one in await assessor.store.read_check_statuses(PHI)} == {State.VIOLATED}
    await clinic.enable()
    await rounds.work()
    assert (await tls(assessor)).state is State.ENFORCED


async def test_outage_of_three_minutes_is_a_gap_and_repeats_no_self_test(clinic: Clinic) -> None:
    check, clock = Told(), clinic.clock
    assessor, rounds = clinic.assessing({CheckId.TLS: check})
    await clinic.enable()
    began = clock.unix_ms()
    for seconds in (*[30] * 9, 180, 30):
        await rounds.work()
        clock.advance(seconds)
    spans = (await assessor.store.read_periods(PHI, from_ms=began, to_ms=clock.unix_ms()))[CheckId.TLS]
    assert [one.gap for one in spans] == [False, True, False]
    assert 180_000 - 1 <= spans[1].to_ms - spans[1].from_ms <= 240_000
    assert check.tests == 1
