"""Refused input: counted always, and logged without its value."""

import logging

import pytest
import structlog
from structlog.testing import capture_logs

from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.validation.fields import Refusal, field_error
from dwd.runtime.observability import refusals
from dwd.runtime.observability.refusals import Refusals


@pytest.fixture(autouse=True)
def _with_infos() -> None:
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.INFO))


def error(rule: str = "length") -> InvalidArgument:
    return field_error("user.name", rule, "1 to 63 characters", Refusal(repeats_as="given"), "my-secret")


def counted(door: str, rule: str) -> float:
    return refusals._REFUSED.values().get((("door", door), ("rule", rule)), 0)


def test_refusal_is_counted_by_rule_and_door_and_logged_without_the_value() -> None:
    before = counted("test", "length")
    noted = Refusals("test")
    with capture_logs() as lines:
        noted.note(error(), caller="ann", request="R1")
        noted.note(NotFound("x.y", "something else"), caller="ann")
    assert counted("test", "length") == before + 1
    assert [line["event"] for line in lines] == ["input rejected"]
    assert (lines[0]["caller"], lines[0]["field"], lines[0]["rule"]) == ("ann", "user.name", "length")
    assert "my-secret" not in str(lines)


@pytest.mark.parametrize("rule", [1, True, 2.5])
def test_nothing_is_noted_when_a_field_of_that_name_is_no_rule(rule: float) -> None:
    with capture_logs() as lines:
        Refusals("test").note(InvalidArgument("a.b", "c", rule=rule), caller="")
    assert lines == []
