"""Tracks a release's health since its activation, and decides when the node falls back to the previous release.

The activation record has one of three statuses:
* PROBATION: the release was just activated. Once it has served long enough, it becomes SETTLED. If it cannot load,
  never becomes ready, or crashes three times, the node falls back.
* RETURNED: the node has fallen back to the previous release. Once that release is ready, it becomes SETTLED. If it
  crashes three times without becoming ready, the node goes back to the release that failed first, as SETTLED.
* SETTLED: the release counts as stable, and the node never falls back from it.

The second fallback is needed if the cluster's upgrade was finalized during the probation. The previous release then
refuses the data, so only the new release can run.

Hazard: the activation record is a file that supervisors of both releases read. It may only gain fields.
"""

from dataclasses import replace
from enum import StrEnum
from typing import assert_never

from dwd.base import backoff
from dwd.base.frozen import frozen

STRIKES_MAX = 3
PAUSE_SECONDS_FIRST = 0.2
PAUSE_SECONDS_MAX = 60.0


class ActivationStatus(StrEnum):
    PROBATION = "on probation"
    RETURNED = "returned"
    SETTLED = "settled"


@frozen
class ActivationRecord:
    release: str
    previous: str = ""
    """The release that was active before this one. It is empty after the node's first activation."""
    standing: ActivationStatus = ActivationStatus.SETTLED
    was_ready: bool = False
    strikes: int = 0
    """How often this release crashed before it was accepted as stable (`SETTLED`)."""
    crashes: int = 0
    """How often any release crashed since the last requested activation."""
    went_back: str = ""
    since_unix_ms: int = 0


def record_activation(activation: ActivationRecord | None, release: str, now_unix_ms: int) -> ActivationRecord:
    """Returns the record after a request to activate `release`."""
    if activation is None:
        return ActivationRecord(release=release, since_unix_ms=now_unix_ms)
    if activation.release == release:
        return activation
    # A release that never served is not a rollback target.
    untried = (
        activation.standing is ActivationStatus.PROBATION
        and not activation.was_ready
        and activation.previous != release
    )
    previous = activation.previous if untried else activation.release
    return ActivationRecord(
        release=release, previous=previous, standing=ActivationStatus.PROBATION, since_unix_ms=now_unix_ms
    )


def record_crash(activation: ActivationRecord, how: str) -> ActivationRecord:
    """Counts an unexpected exit. `how` is a text such as "exit code 1"."""
    counted = replace(activation, crashes=activation.crashes + 1)
    if activation.standing is ActivationStatus.SETTLED:
        return counted
    counted = replace(counted, strikes=activation.strikes + 1)
    if counted.strikes < STRIKES_MAX:
        return counted
    return fall_back_to_previous(counted, f"crashed {counted.strikes} times, most recently with {how}")


def fall_back_to_previous(activation: ActivationRecord, why: str) -> ActivationRecord:
    """Returns the record after a fallback to the previous release. A SETTLED record is returned unchanged.

    `why` completes a sentence that begins with the failed release, such as "crashed 3 times".
    """
    reason = f"{activation.release} {why}"
    back = replace(activation, release=activation.previous, previous=activation.release, was_ready=False, strikes=0)
    match activation.standing:
        case ActivationStatus.PROBATION:
            return replace(back, standing=ActivationStatus.RETURNED, went_back=reason)
        case ActivationStatus.RETURNED:
            return replace(back, standing=ActivationStatus.SETTLED, went_back=f"{activation.went_back}; then {reason}")
        case ActivationStatus.SETTLED:
            return activation
        case _:
            assert_never(activation.standing)


def record_uptime(activation: ActivationRecord, seconds: float, *, probation_seconds: float) -> ActivationRecord:
    """Updates the status of a release whose daemon became ready `seconds` ago."""
    if activation.standing is ActivationStatus.PROBATION and seconds < probation_seconds:
        return replace(activation, was_ready=True)
    return replace(activation, standing=ActivationStatus.SETTLED, was_ready=True, strikes=0)


def next_restart_delay(seconds: float) -> float:
    """Returns the delay before the next restart, which doubles the previous delay `seconds` within limits.

    The delay grows while the daemon keeps failing soon after its start.
    """
    return backoff.double_pause(seconds, PAUSE_SECONDS_FIRST, PAUSE_SECONDS_MAX)
