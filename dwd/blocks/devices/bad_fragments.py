"""Queues the corrupt fragments that background work found on this node's devices.

Scrubs and compactions add to the queue. `BadFragmentWorker` finds the blocks that the fragments belong to.
"""

from collections.abc import Sequence

from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.runtime import changes
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience

FINDINGS_MAX = 10_000

_FOUND = metrics.counter(
    "dwd.blocks.bad_on_device",
    "Bad fragments detected on a device before any read needed them",
    "1",
    labels=("cause",),
    needed_by=Audience.ON_CALL,
)
_DROPPED = metrics.counter(
    "dwd.blocks.findings.dropped",
    "Bad fragment findings dropped because there were too many",
    "{fragment}",
    needed_by=Audience.DEVELOPERS,
)


@frozen
class BadFragment:
    device: DeviceId
    key: FragmentKey
    cause: str
    """How the damage was found, such as "scrub:blocks.page_checksum"."""


class BadFragments:
    """A bounded queue in memory. If an entry is lost, the next scrub finds the fragment again."""

    def __init__(self) -> None:
        self._waiting: dict[tuple[DeviceId, FragmentKey], BadFragment] = {}

    def add(self, device: DeviceId, key: FragmentKey, cause: str) -> None:
        _FOUND.add(1, cause=cause)
        self.enqueue(BadFragment(device=device, key=key, cause=cause))

    def enqueue(self, finding: BadFragment) -> None:
        """Queues a bad fragment without counting it in the metric, unlike `add`. Drops it if the queue is full."""
        if len(self._waiting) >= FINDINGS_MAX:
            _DROPPED.add(1)
            return
        self._waiting[finding.device, finding.key] = finding
        changes.notify()

    def peek(self, limit: int) -> list[BadFragment]:
        return [self._waiting[location] for location in list(self._waiting)[:limit]]

    def remove(self, findings: Sequence[BadFragment]) -> None:
        for finding in findings:
            self._waiting.pop((finding.device, finding.key), None)

    def __len__(self) -> int:
        return len(self._waiting)
