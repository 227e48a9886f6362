"""Every error has a SQLSTATE."""

import pytest

from dwd.base.errors import KINDS, InvalidArgument, NoSpace, NotLeader, PermissionDenied
from dwd.features.sql.core.errors import Failure, position, sqlstate


@pytest.mark.parametrize("failure", Failure)
def test_a_failure_keeps_its_state_and_position(failure: Failure) -> None:
    error = failure.error("what", position=3)
    assert (sqlstate(error), position(error)) == (failure.state, 3)
    assert len(failure.state) == 5
    assert type(error).__name__ in KINDS


def test_an_error_from_elsewhere_gets_the_state_of_its_class() -> None:
    errors = (PermissionDenied("access.denied", ""), NotLeader("raft.not_leader", ""), NoSpace("device.full", ""))
    assert [sqlstate(error) for error in errors] == ["42501", "58000", "53100"]


def test_fields_that_a_worker_forged_are_ignored() -> None:
    error = InvalidArgument("sql.syntax", "", sqlstate="4\0M01", position="x")
    assert (sqlstate(error), position(error)) == ("42601", 0)
