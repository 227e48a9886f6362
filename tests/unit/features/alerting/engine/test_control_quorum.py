"""Whether a node counts control as led."""

from unittest.mock import Mock

import pytest

from dwd.base.ids import NodeId
from dwd.features.alerting.engine.quorum import ControlQuorum
from tests.support.fakes.manual_clock import ManualClock


@pytest.mark.parametrize("is_full", [False, True])
def test_leaders_that_keep_resigning_do_not_count_when_the_disk_is_full(*, is_full: bool) -> None:
    def is_led_in(term: int) -> bool:
        host.status.return_value.term = term
        clock.advance(5)
        return quorum.is_led()

    host = Mock(leader_node=lambda _: 2, last_contact=lambda _: 0, full=lambda: ("no space", 1) if is_full else None)
    clock = ManualClock()
    quorum = ControlQuorum(NodeId(1), host, Mock(), Mock(), clock, election_seconds=1)
    assert all(map(is_led_in, range(1, 6)))
    assert [is_led_in(term) for term in (6, 7, 7, 7)] == [not is_full] * 4
    assert all(map(is_led_in, (7, 8)))
