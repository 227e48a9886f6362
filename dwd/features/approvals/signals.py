"""Exports the gauges behind the alerts about destructive operations."""

from collections.abc import Callable
from functools import partial

from dwd.base.ids import CONTROL_GROUP
from dwd.features.approvals.core.operation import ALERT_MS, Operation
from dwd.features.approvals.store import OperationStore
from dwd.features.context import FeatureContext
from dwd.runtime.observability.metrics import Audience, Reading, gauge

LABELS = ("request", "origin", "who", "what")
REQUESTED = gauge(
    "dwd.approvals.requested",
    "1 for each open request for a destructive operation in any region; reported by the control group leader",
    labels=LABELS,
    needed_by=Audience.ON_CALL,
)
DONE = gauge(
    "dwd.approvals.done",
    "1 for each destructive operation of the last hour in any region; reported by the control group leader",
    labels=LABELS,
    needed_by=Audience.ON_CALL,
)


def build_labels(operation: Operation) -> dict[str, str]:
    return {"request": operation.id, "origin": operation.origin, "who": operation.who, "what": operation.what}


def export_gauges(context: FeatureContext) -> None:
    """Exports the gauges until the node stops."""
    store = OperationStore(context)

    def read(applies: Callable[[Operation, int], bool]) -> Reading:
        records, now = store.list_all() if context.meta.leads(CONTROL_GROUP) else (), context.clock.unix_ms()
        return [
            (int(applies(kept.value, now)), build_labels(kept.value))
            for kept in records
            if applies(kept.value, now) or now < kept.value.changed_unix_ms + 2 * ALERT_MS  # a 0 resolves the alert
        ]

    context.stack.callback(REQUESTED.watch(partial(read, Operation.is_open)))
    context.stack.callback(DONE.watch(partial(read, Operation.is_recently_done)))
