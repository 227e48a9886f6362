"""The instruments that upgrades are proved with: patches that still fit, and a table that hides nothing."""

import math
from pathlib import Path

import pytest

from perf.upgrade import wheels
from perf.upgrade.interruptions import absences, interruptions, most_away
from perf.upgrade.traffic import Change, Door, Miss, Request, Seen

REFUSED, RESET = Miss(node="n1", error="kind: ConnectionRefused"), Miss(node="n1", error="kind: ConnectionReset")


def changes(node: str, **doors: float) -> list[Change]:
    return [Change(at=at, node=node, door=Door(door)) for door, at in doors.items()]


def request(at: float, seconds: float = 0.01, *misses: Miss) -> Request:
    return Request(at=at, verb="get", seconds=seconds, misses=misses)


@pytest.mark.parametrize("release", wheels.PATCHED)
def test_patch_fits_this_tree(release: str) -> None:
    wheels.apply_patch(release, wheels.ROOT, "--check")


def test_patch_is_named_when_it_no_longer_fits(tmp_path: Path) -> None:
    with pytest.raises(wheels.NotBuilt, match=r"slow\.patch no longer fits"):
        wheels.apply_patch(wheels.SLOW, tmp_path)


def test_node_is_not_absent_when_it_was_only_unready() -> None:
    assert absences(Seen(changes=changes("n1", unready=1, ready=2))) == []


def test_nodes_count_as_away_together_when_one_never_came_back() -> None:
    first, second = changes("n1", unready=1, closed=2), changes("n2", closed=7, ready=8)
    away = absences(Seen(changes=first + second))
    assert [one.back for one in away] == [math.inf, 8]
    assert most_away(away) == 2
    assert most_away(absences(Seen(changes=first + changes("n1", ready=6) + second))) == 1


def test_every_request_counts_in_one_row() -> None:
    seen = Seen(changes=changes("n1", unready=10, closed=11, ready=13) + changes("n2", closed=20, ready=21))
    seen.requests = [request(at / 10) for at in range(300)]
    seen.requests += [request(11, 0.02, REFUSED), request(19.5, 0.5, RESET, RESET, REFUSED), request(25, 0.04)]
    first, second = interruptions(seen, 0, 30, calm_ms=10)
    assert first.cells() == ("n1", "3.0", "2.0", "191", "1", "0", "0", "2.0x", "0")
    assert second.cells() == ("n2", "1.0", "1.0", "112", "1", "2", "1", "50.0x", "2")
