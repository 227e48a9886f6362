"""The metrics of the trail. `dwd.features.audit.alerts` watches them."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from dwd.features.audit.recording.core.backlog import RecorderStatus
from dwd.runtime.observability.metrics import Audience, counter, gauge

RECORDED = counter(
    "dwd.audit.recorded", "Acts that this node brought into the trail", "{act}", needed_by=Audience.AUDITORS
)
LOST = counter(
    "dwd.audit.lost",
    "Acts that never reached the trail, because the spool overflowed or was damaged",
    "{act}",
    labels=("reason",),
    needed_by=Audience.ON_CALL,
)
CHAIN_BREAKS = counter(
    "dwd.audit.chain_breaks",
    "Reads, scans and comparisons that found a replica of the trail wrong",
    "{finding}",
    needed_by=Audience.ON_CALL,
)
FULL = gauge(
    "dwd.audit.full",
    "1 while this node refuses anonymous access to audited buckets for lack of space, and 2 while it refuses all",
    needed_by=Audience.ON_CALL,
)
ANCHOR_BEHIND = gauge(
    "dwd.audit.anchor.behind",
    "Age of the oldest signed root that an anchor lacks",
    "s",
    labels=("anchor",),
    needed_by=Audience.AUDITORS,
)
SIEM_LAG = gauge(
    "dwd.siem.lag",
    "Age of the oldest record that a sink does not have yet, on the node that sends",
    "s",
    labels=("sink",),
    needed_by=Audience.ON_CALL,
)
SIEM_EVENTS = counter(
    "dwd.siem.events",
    "Events that a sink took, whole or shortened",
    "{event}",
    labels=("sink", "form"),
    needed_by=Audience.AUDITORS,
)
_UNAVAILABLE = gauge(
    "dwd.audit.unavailable", "1 while the trail does not take the acts of this node", needed_by=Audience.ON_CALL
)
_WAITING = gauge("dwd.audit.waiting", "Acts that wait on this node for the trail", "{act}", needed_by=Audience.ON_CALL)
_BEHIND = gauge(
    "dwd.audit.behind",
    "Age of the oldest act that waits on this node, once the trail exists",
    "s",
    needed_by=Audience.ON_CALL,
)


@contextmanager
def exported(status: Callable[[], RecorderStatus]) -> Iterator[None]:
    """Feeds the gauges meanwhile."""
    with ExitStack() as stack:
        stack.callback(_UNAVAILABLE.watch(lambda: float(status().stalled)))
        stack.callback(_WAITING.watch(lambda: status().waiting))
        stack.callback(_BEHIND.watch(lambda: now.behind_seconds if (now := status()).exists else 0.0))
        yield
