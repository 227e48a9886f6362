"""Exports the metrics of block repair (healing) for the metadata shards that this node leads."""

from collections.abc import Callable
from contextlib import ExitStack

from dwd.base.clock import Clock
from dwd.blocks.healing.core.needs import Urgency
from dwd.blocks.healing.counts import Amount, WalkCounts
from dwd.runtime.observability.metrics import Audience, Reading, gauge

_EXPOSED = gauge(
    "dwd.blocks.exposed.age",
    "Age of the oldest block that is one failure away from being unreadable",
    "s",
    needed_by=Audience.ON_CALL,
)
_BYTES = gauge(
    "dwd.blocks.heal.todo",
    "Fragment bytes left to write, by urgency",
    "By",
    labels=("urgency",),
    needed_by=Audience.ON_CALL,
)
_BLOCKS = gauge(
    "dwd.blocks.heal.blocks",
    "Blocks to repair or move, by urgency",
    "{block}",
    labels=("urgency",),
    needed_by=Audience.ON_CALL,
)
_PROGRESS = gauge(
    "dwd.blocks.heal.progress",
    "Completed fraction of the current rebuild, excluding moves; 1 if there is no rebuild",
    "1",
    needed_by=Audience.ON_CALL,
)
_PARKED = gauge(
    "dwd.blocks.heal.parked", "Blocks whose repair failed and is deferred", "{block}", needed_by=Audience.ON_CALL
)


def register_healing_gauges(
    counting: Callable[[], WalkCounts], parked: Callable[[], int], clock: Clock
) -> Callable[[], None]:
    """Exports the scan counts as gauges, and returns a function that unregisters them."""
    peak_bytes = 0

    def measure_oldest_exposure() -> float:
        oldest = min(counting().exposed.values(), default=0)
        return max(0.0, (clock.unix_ms() - oldest) / 1000) if oldest else 0.0

    def measure_backlog(size: Callable[[Amount], int]) -> Reading:
        pending = counting().todo
        return [(size(pending.get(urgency, Amount())), {"urgency": urgency.name.lower()}) for urgency in Urgency]

    def measure_progress() -> float:
        """Returns the completed fraction, taking the largest backlog seen as the rebuild's total size."""
        nonlocal peak_bytes
        bytes_left = sum(amount.bytes for urgency, amount in counting().todo.items() if urgency is not Urgency.MOVE)
        peak_bytes = max(peak_bytes, bytes_left) if bytes_left else 0
        return 1 - bytes_left / peak_bytes if bytes_left else 1.0

    watches = ExitStack()
    watches.callback(_EXPOSED.watch(measure_oldest_exposure))
    watches.callback(_BYTES.watch(lambda: measure_backlog(lambda amount: amount.bytes)))
    watches.callback(_BLOCKS.watch(lambda: measure_backlog(lambda amount: amount.blocks)))
    watches.callback(_PROGRESS.watch(measure_progress))
    watches.callback(_PARKED.watch(parked))
    return watches.close
