"""What an upgrade did to clients: one row for each time that a node's daemon was away."""

import math
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from perf.harness.percentiles import percentiles_ms
from perf.upgrade.traffic import Door, Request, Seen, Traffic

WINDOW_SECONDS = 5
WARM_UP_SECONDS, CALM_SECONDS = 5, 20
SLOWER_MAX = 3.0
"""The aim for the clients' p99, as a multiple of their p99 before the upgrade."""
LEAD_SECONDS = 1.0
"""The balancer learns late that a node has left, so the node's row begins this much earlier."""
HEADS = ("node", "unready s", "down s", "requests", "refused", "broken", "failed", "worst p99", "slow s")
LEGEND = (
    "**unready**: the balancer sent the node nothing. **down**: from closing its port until it was ready again.",
    "**refused**: attempts that found the port closed. **broken**: attempts that ended in another error.",
    "**failed**: requests that had no answer after three attempts.",
    f"**worst p99**: of any {WINDOW_SECONDS} s, as a multiple of the p99 before.",
    f"**slow**: seconds in which the p99 was above {SLOWER_MAX:g} times that.",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Absence:
    node: str
    unready: float
    closed: float
    back: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Interruption:
    """One absence, with the requests from its beginning until the next one's."""

    absence: Absence
    requests: int
    refused: int
    broken: int
    failed: int
    slower: float
    slow_seconds: int

    @property
    def down_seconds(self) -> float:
        return self.absence.back - self.absence.closed

    def cells(self) -> tuple[str, ...]:
        """Returns a text for each of HEADS."""
        seconds = (f"{self.absence.back - self.absence.unready:.1f}", f"{self.down_seconds:.1f}")
        counts = map(str, (self.requests, self.refused, self.broken, self.failed))
        return (self.absence.node, *seconds, *counts, f"{self.slower:.1f}x", str(self.slow_seconds))


def between(seen: Seen, began: float, ended: float) -> list[Request]:
    return [request for request in seen.requests if began <= request.at < ended]


def p99_ms(requests: Sequence[Request]) -> float:
    """Leaves out uploads in parts, which are rare and take many times as long as the others."""
    return percentiles_ms(request.seconds for request in requests if request.verb != "multipart")[2]


def calm_p99_ms(traffic: Traffic) -> float:
    """Lets the clients work undisturbed for a while, and returns their p99."""
    began = time.monotonic() + WARM_UP_SECONDS
    time.sleep(WARM_UP_SECONDS + CALM_SECONDS + LEAD_SECONDS)
    return p99_ms(between(traffic.seen, began, began + CALM_SECONDS))


def absences(seen: Seen, began: float = 0.0, ended: float = math.inf) -> list[Absence]:
    """Returns the times that a daemon was away, oldest first. One that has not come back is back at infinity."""
    found = (one for node in {change.node for change in seen.changes} for one in _absences_of(seen, node))
    return sorted((one for one in found if began <= one.closed < ended), key=lambda one: one.unready)


def _absences_of(seen: Seen, node: str) -> Iterator[Absence]:
    unready = closed = math.inf
    for change in (change for change in seen.changes if change.node == node):
        if change.door is Door.READY:
            if closed < math.inf:
                yield Absence(node=node, unready=unready, closed=closed, back=change.at)
            unready = closed = math.inf
        else:
            unready = min(unready, change.at)
            closed = min(closed, change.at) if change.door is Door.CLOSED else closed
    if closed < math.inf:
        yield Absence(node=node, unready=unready, closed=closed, back=math.inf)


def most_away(away: Sequence[Absence]) -> int:
    """Returns the largest number of daemons that were down together."""
    return max((sum(other.closed <= one.closed < other.back for other in away) for one in away), default=0)


def interruptions(seen: Seen, began: float, ended: float, *, calm_ms: float) -> list[Interruption]:
    """Returns the rows of that time. Each of its requests counts in exactly one row."""
    away = absences(seen, began, ended)
    edges = [began, *(one.unready - LEAD_SECONDS for one in away[1:]), ended]
    return [_row(seen, one, edges[at], edges[at + 1], calm_ms) for at, one in enumerate(away)]


def _row(seen: Seen, absence: Absence, began: float, ended: float, calm_ms: float) -> Interruption:
    requests = between(seen, began, ended)
    misses = [miss for request in requests for miss in request.misses]
    seconds: list[list[Request]] = [[] for _ in range(max(1, math.ceil(ended - began)))]
    for request in requests:
        seconds[int(request.at - began)].append(request)
    windows = (
        [request for second in seconds[first : first + WINDOW_SECONDS] for request in second]
        for first in range(max(1, len(seconds) - WINDOW_SECONDS + 1))
    )
    return Interruption(
        absence=absence,
        requests=len(requests),
        refused=sum(miss.refused for miss in misses),
        broken=sum(not miss.refused for miss in misses),
        failed=sum(request.failed for request in requests),
        slower=max(map(p99_ms, windows)) / calm_ms,
        slow_seconds=sum(p99_ms(second) > SLOWER_MAX * calm_ms for second in seconds),
    )
