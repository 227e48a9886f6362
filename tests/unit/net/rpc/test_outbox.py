"""What waits to be sent to a peer leaves by purpose, and nobody waits for ever."""

from dwd.net.rpc.exchange.core.outbox import PASSED_OVER_MAX, Outbox


def test_the_urgent_leaves_first_and_the_others_in_their_turn() -> None:
    box: Outbox[str] = Outbox(entries_max=1_000, bytes_max=1_000)
    for number in range(40):
        box.add(f"a{number}", 1, 0)
        box.add(f"b{number}", 1, 1)
        box.add(f"c{number}", 1, 2)
    left = [box.pop(box.choose_queue()) for _ in range(40)]
    assert left[0] == "a0"
    first_of_b, first_of_c = left.index("b0"), left.index("c0")
    assert first_of_b == PASSED_OVER_MAX
    assert first_of_c == PASSED_OVER_MAX + 1
    for purpose in "abc":
        mine = [entry for entry in left if entry[0] == purpose]
        assert mine == [f"{purpose}{number}" for number in range(len(mine))]
    assert sum(entry[0] == "a" for entry in left) > 25


def test_nothing_more_fits_when_bytes_or_entries_are_used_up() -> None:
    box: Outbox[int] = Outbox(entries_max=3, bytes_max=10)
    assert box.has_room(99), "the first always fits"
    box.add(1, 6)
    assert box.has_room(4)
    assert not box.has_room(5)
    box.add(2, 1)
    box.add(3, 1)
    assert not box.has_room(0)
    assert (box.clear(), box.entries, box.bytes) == (3, 0, 0)
    assert box.has_room(5)
