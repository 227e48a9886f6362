"""Tracks a release's health since its activation, and decides when the node falls back to the previous one.

    order ----> PROBATION --- served long enough --------------> SETTLED
                    | cannot load, never ready, or three crashes     ^
                    v                                                |
                RETURNED (the release before) --- ready -------------+
                    | three crashes and never ready                  |
                    +--- the release that was given up, for good ----+

The last step is for a cluster that was finalized during the probation: the previous release then refuses the data.

Hazard: the activation record is a file that supervisors of two releases read. It may only gain fields.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import StrEnum
from typing import assert_never

STRIKES_MAX = 3
PAUSE_SECONDS_FIRST = 0.2
PAUSE_SECONDS_MAX = 60.0


class Standing(StrEnum):
    PROBATION = "on probation"
    RETURNED = "returned"
    SETTLED = "settled"


@dataclass(frozen=True, slots=True, kw_only=True)
class Stint:
    release: str
    previous: str = ""
    """The release that was active before. It is empty for the first."""
    standing: Standing = Standing.SETTLED
    was_ready: bool = False
    strikes: int = 0
    """How often this release crashed before it settled."""
    crashes: int = 0
    """How often any release crashed since the last requested activation."""
    went_back: str = ""
    since_unix_ms: int = 0


def ordered(stint: Stint | None, release: str, now_unix_ms: int) -> Stint:
    """Returns the record after a request to activate `release`."""
    if stint is None:
        return Stint(release=release, since_unix_ms=now_unix_ms)
    if stint.release == release:
        return stint
    # A release that never served is not a rollback target.
    untried = stint.standing is Standing.PROBATION and not stint.was_ready and stint.previous != release
    previous = stint.previous if untried else stint.release
    return Stint(release=release, previous=previous, standing=Standing.PROBATION, since_unix_ms=now_unix_ms)


def crashed(stint: Stint, how: str) -> Stint:
    """Counts an unexpected exit. `how` is a text such as "exit code 1"."""
    counted = replace(stint, crashes=stint.crashes + 1)
    if stint.standing is Standing.SETTLED:
        return counted
    counted = replace(counted, strikes=stint.strikes + 1)
    if counted.strikes < STRIKES_MAX:
        return counted
    return given_up(counted, f"ended {counted.strikes} times, last with {how}")


def given_up(stint: Stint, why: str) -> Stint:
    """Falls back to the previous release, unless this one has settled. `why` is a sentence without its subject."""
    reason = f"{stint.release} {why}"
    back = replace(stint, release=stint.previous, previous=stint.release, was_ready=False, strikes=0)
    match stint.standing:
        case Standing.PROBATION:
            return replace(back, standing=Standing.RETURNED, went_back=reason)
        case Standing.RETURNED:
            return replace(back, standing=Standing.SETTLED, went_back=f"{stint.went_back}; then {reason}")
        case Standing.SETTLED:
            return stint
        case _:
            assert_never(stint.standing)


def served(stint: Stint, seconds: float, *, probation_seconds: float) -> Stint:
    """Updates the status of a release whose daemon became ready `seconds` ago."""
    if stint.standing is Standing.PROBATION and seconds < probation_seconds:
        return replace(stint, was_ready=True)
    return replace(stint, standing=Standing.SETTLED, was_ready=True, strikes=0)


def longer_pause(seconds: float) -> float:
    """Returns the next restart back-off, after a start that followed a pause of `seconds` failed quickly."""
    return min(max(2 * seconds, PAUSE_SECONDS_FIRST), PAUSE_SECONDS_MAX)
