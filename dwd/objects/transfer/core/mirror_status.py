"""The status of a mirror. It is the cursor of the mirror's job, so any node can read it."""

from __future__ import annotations

import json
from dataclasses import field

from dwd.base.frozen import frozen
from dwd.objects.transfer.core.progress import SweepProgress, decode, encode


@frozen
class MirrorStatus:
    """Times are Unix milliseconds, and 0 means not yet."""

    tally: SweepProgress = field(default_factory=SweepProgress)
    """The progress of the current sweep, or of the last one."""
    began_ms: int = 0
    """When this sweep began. Objects that it finds equal were equal at this time or later."""
    in_step_ms: int = 0
    """Everything that the source had then is in the mirror."""
    next_ms: int = 0
    """When the next sweep starts, or 0 during a sweep."""

    def lag_seconds(self, now_ms: int) -> float | None:
        """Returns the time since the mirror was last known to be in sync, or None if it never was."""
        return max(0.0, (now_ms - self.in_step_ms) / 1_000) if self.in_step_ms else None


def encode_status(following: MirrorStatus) -> bytes:
    times = [following.began_ms, following.in_step_ms, following.next_ms]
    return json.dumps(times).encode() + b"\n" + encode(following.tally)


def decode_status(encoded: bytes) -> MirrorStatus:
    """Reverses `encode_status`. Empty input gives the initial status."""
    if not encoded:
        return MirrorStatus()
    times, _, tally = encoded.partition(b"\n")
    began_ms, in_step_ms, next_ms = json.loads(times)
    return MirrorStatus(tally=decode(tally), began_ms=began_ms, in_step_ms=in_step_ms, next_ms=next_ms)
