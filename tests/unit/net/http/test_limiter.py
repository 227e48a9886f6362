"""Who is let in, who is cut and who is turned away, by the numbers alone."""

import pytest

from dwd.net.http.limiter import (
    CROWDED_OUT,
    TIMED_OUT,
    TOO_LARGE,
    TOO_MANY_BYTES,
    ConnectionLimiter,
    ConnectionLimits,
    Permit,
    grouped,
)
from tests.support.fakes.manual_clock import ManualClock


class Door:
    """A gate, and what became of those who entered it."""

    def __init__(self, **limits: float) -> None:
        numbers = {"connections": 10, "per_address": 4, "head_bytes_max": 100, "head_bytes_total": 250, **limits}
        self.clock = ManualClock()
        self.gate = ConnectionLimiter("test", ConnectionLimits(**numbers), self.clock)  # type: ignore[arg-type]
        self.cut: list[tuple[str, str]] = []

    def enter(self, name: str, address: str = "10.0.0.1") -> Permit | None:
        return self.gate.admit(address, lambda reason: self.cut.append((name, reason)))

    def entered(self, name: str, address: str = "10.0.0.1") -> Permit:
        place = self.enter(name, address)
        assert place is not None
        return place


def test_the_oldest_unfinished_one_of_an_address_gives_way_when_the_address_is_at_its_limit() -> None:
    door = Door()
    for number in range(6):
        door.entered(f"half-{number}")
    assert door.cut == [("half-0", CROWDED_OUT), ("half-1", CROWDED_OUT)]
    assert door.gate.count == 4


def test_one_that_rests_gives_way_after_those_that_never_finished_a_head() -> None:
    door = Door(per_address=2)
    used, half = door.entered("used"), door.entered("half")
    used.mark_busy()
    used.mark_idle()
    door.entered("new")
    assert door.cut == [("half", CROWDED_OUT)]
    assert half.left
    door.entered("newer")
    door.entered("newest")
    assert door.cut == [("half", CROWDED_OUT), ("new", CROWDED_OUT), ("newer", CROWDED_OUT)]
    assert not used.left


def test_a_newcomer_is_turned_away_when_all_of_its_address_are_busy() -> None:
    door = Door(per_address=2)
    for name in ("a", "b"):
        door.entered(name).mark_busy()
    assert door.enter("c") is None
    assert door.enter("elsewhere", "10.0.0.2") is not None
    assert not door.cut


def test_whoever_has_most_gives_way_when_all_places_are_taken() -> None:
    door = Door(connections=5)
    polite = door.entered("polite", "10.0.0.2")
    for number in range(4):
        door.entered(f"rude-{number}")
    door.entered("other", "10.0.0.3")
    assert door.cut == [("rude-0", CROWDED_OUT)]
    assert not polite.left
    assert door.gate.count == 5


def test_nobody_is_let_in_when_all_places_are_busy() -> None:
    door = Door(connections=2, per_address=2)
    door.entered("a").mark_busy()
    door.entered("b", "10.0.0.2").mark_busy()
    assert door.enter("c", "10.0.0.3") is None


def test_a_head_has_its_time_from_the_beginning_and_again_on_a_connection_that_is_used_again() -> None:
    door = Door(head_seconds=10)
    silent, used = door.entered("silent"), door.entered("used")
    used.mark_busy()
    door.clock.advance(9)
    used.mark_idle()
    door.gate.close_overdue()
    assert not door.cut
    door.clock.advance(5)
    door.gate.close_overdue()
    assert door.cut == [("silent", TIMED_OUT)]
    assert silent.left
    door.clock.advance(60)
    door.gate.close_overdue()
    used.add_head_bytes(1)
    door.clock.advance(9)
    used.add_head_bytes(1)  # a byte now and then does not help
    door.gate.close_overdue()
    door.clock.advance(2)
    door.gate.close_overdue()
    assert door.cut == [("silent", TIMED_OUT), ("used", TIMED_OUT)]


def test_one_head_and_all_together_are_bounded_in_bytes() -> None:
    door = Door()
    large = door.entered("large")
    large.add_head_bytes(60)
    large.add_head_bytes(41)
    assert door.cut == [("large", TOO_LARGE)]
    assert door.gate.head_bytes == 0
    first, *rest = [door.entered(f"head-{number}", f"10.0.1.{number}") for number in range(3)]
    for place in (first, *rest):
        place.add_head_bytes(90)
    assert door.cut[1:] == [("head-0", TOO_MANY_BYTES)]
    assert door.gate.head_bytes == 180
    rest[0].taken()
    rest[1].release()
    assert door.gate.head_bytes == 0


def test_all_sums_are_zero_when_all_have_left_in_whatever_order_things_came() -> None:
    door = Door()
    places = [door.entered(str(number), f"10.0.0.{number % 3}") for number in range(8)]
    for number, place in enumerate(places):
        if number % 2:
            place.add_head_bytes(10)
            place.mark_busy()
            place.add_head_bytes(5)
        place.release()
        place.release()
        place.mark_idle()
        place.add_head_bytes(7)
        place.taken()
    assert (door.gate.count, door.gate.head_bytes) == (0, 0)


@pytest.mark.parametrize(
    ("address", "group"),
    [
        ("10.0.0.1", "10.0.0.1"),
        ("2001:db8::1:2:3", "2001:db8::"),
        ("::ffff:10.0.0.1", "10.0.0.1"),
        ("fe80::1%eth0", "fe80::"),
    ],
)
def test_a_network_of_ipv6_is_one_address(address: str, group: str) -> None:
    assert grouped(address) == group
