"""Which checks count for which probe, and what a failing one says."""

import pytest

from dwd.base.errors import InvariantViolation
from dwd.runtime.observability.health import CheckResult, Health


def fine() -> str:
    return ""


def test_both_probes_pass_when_nothing_is_wrong() -> None:
    health = Health()
    health.add_startup_check("loop", fine)
    health.add_readiness_check("leader", fine)
    assert health.live().passed
    assert health.check_readiness().passed
    assert [result.name for result in health.check_readiness().results] == ["leader", "loop"]


def test_node_stays_live_when_only_readiness_fails() -> None:
    health = Health()
    health.add_startup_check("loop", fine)
    health.add_readiness_check("leader", lambda: "no leader of group 1 for 3 s")
    assert health.live().passed
    report = health.check_readiness()
    assert not report.passed
    assert report.reasons == ("leader: no leader of group 1 for 3 s",)
    assert CheckResult(name="loop", reason="") in report.results


def test_check_fails_with_its_error_when_it_raises() -> None:
    def broken() -> str:
        raise KeyError("device")

    health = Health()
    health.add_readiness_check("devices", broken)
    assert health.check_readiness().reasons == ("devices: the check itself failed: KeyError: 'device'",)


def test_answer_follows_the_state_when_it_changes() -> None:
    reasons = ["starting"]
    health = Health()
    health.add_readiness_check("started", lambda: reasons[0])
    assert not health.check_readiness().passed
    reasons[0] = ""
    assert health.check_readiness().passed


def test_name_is_refused_when_either_probe_has_it() -> None:
    health = Health()
    health.add_startup_check("loop", fine)
    with pytest.raises(InvariantViolation):
        health.add_readiness_check("loop", fine)


def test_node_has_started_when_only_readiness_fails() -> None:
    health = Health()
    health.add_readiness_check("draining", lambda: "it drains")
    assert health.check_startup().passed
    health.add_startup_check("control", lambda: "no quorum")
    assert health.live().passed
    assert health.check_startup().reasons == ("control: no quorum",)
    assert health.check_readiness().reasons == ("control: no quorum", "draining: it drains")
