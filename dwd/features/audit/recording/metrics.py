"""The metrics of the audit log. `dwd.features.audit.alerts` watches them."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from dwd.features.audit.recording.core.backlog import RecorderStatus
from dwd.runtime.observability.metrics import Audience, counter, gauge

RECORDED = counter(
    "dwd.audit.recorded", "Events that this node wrote to the audit log", "{act}", needed_by=Audience.AUDITORS
)
LOST = counter(
    "dwd.audit.lost",
    "Audit events lost because the spool overflowed or was corrupt",
    "{act}",
    labels=("reason",),
    needed_by=Audience.ON_CALL,
)
CHAIN_BREAKS = counter(
    "dwd.audit.chain_breaks",
    "Reads, scans and comparisons that detected a corrupt audit log replica",
    "{finding}",
    needed_by=Audience.ON_CALL,
)
FULL = gauge(
    "dwd.audit.full",
    "1 while this node rejects anonymous access to audited buckets for lack of space, 2 while it rejects all access",
    needed_by=Audience.ON_CALL,
)
ANCHOR_BEHIND = gauge(
    "dwd.audit.anchor.behind",
    "Age of the oldest signed root not yet stored by an anchor",
    "s",
    labels=("anchor",),
    needed_by=Audience.AUDITORS,
)
SIEM_LAG = gauge(
    "dwd.siem.lag",
    "Age of the oldest record not yet delivered to a sink; reported by the sending node",
    "s",
    labels=("sink",),
    needed_by=Audience.ON_CALL,
)
SIEM_EVENTS = counter(
    "dwd.siem.events",
    "Events that a sink accepted, whole or shortened",
    "{event}",
    labels=("sink", "form"),
    needed_by=Audience.AUDITORS,
)
_UNAVAILABLE = gauge(
    "dwd.audit.unavailable", "1 while this node cannot write events to the audit log", needed_by=Audience.ON_CALL
)
_WAITING = gauge(
    "dwd.audit.waiting", "Events queued on this node for the audit log", "{act}", needed_by=Audience.ON_CALL
)
_BEHIND = gauge(
    "dwd.audit.behind",
    "Age of the oldest audit event queued on this node, once the audit log exists",
    "s",
    needed_by=Audience.ON_CALL,
)


@contextmanager
def export_gauges(status: Callable[[], RecorderStatus]) -> Iterator[None]:
    """Exports the gauges of this node's audit event queue while the context is open."""
    with ExitStack() as stack:
        stack.callback(_UNAVAILABLE.watch(lambda: float(status().stalled)))
        stack.callback(_WAITING.watch(lambda: status().waiting))
        stack.callback(_BEHIND.watch(lambda: now.behind_seconds if (now := status()).exists else 0.0))
        yield
