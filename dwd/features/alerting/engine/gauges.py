"""Exports metrics about alerts and their delivery. Only the node that evaluates the rules reports them."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial

from dwd.features.alerting.channels.ports import ChannelPort
from dwd.features.alerting.core.rule import Severity
from dwd.features.alerting.engine.core.engine_state import EngineState
from dwd.features.alerting.engine.core.values import State
from dwd.runtime.observability.metrics import Audience, gauge

_ALERTS = gauge(
    "dwd.alerting.alerts",
    "Unresolved alerts, including muted ones",
    "{alert}",
    labels=("severity", "state"),
    needed_by=Audience.ON_CALL,
)
_WAITING = gauge(
    "dwd.alerting.outbox",
    "Notifications queued for a channel",
    "{message}",
    labels=("channel",),
    needed_by=Audience.ON_CALL,
)
_DEAD = gauge(
    "dwd.alerting.dead_letters",
    "Notifications that permanently failed delivery to a channel",
    "{message}",
    labels=("channel",),
    needed_by=Audience.ON_CALL,
)
Readings = list[tuple[float, Mapping[str, str]]]


@contextmanager
def export_gauges(stored: Callable[[], EngineState | None], channels: ChannelPort) -> Iterator[None]:
    """Exports the gauges during the block. `stored` returns None on a node that does not evaluate rules."""

    def sample_alerts() -> Readings:
        if (engine_state := stored()) is None:
            return []
        counts = Counter((alert.severity, alert.state) for alert in engine_state.alerts.values())
        return [
            (counts[severity, state], {"severity": severity.name.lower(), "state": state.value})
            for severity in Severity
            for state in State
            if state is not State.RESOLVED
        ]

    def sample_deliveries(*, dead: bool) -> Readings:
        if (engine_state := stored()) is None:
            return []
        counts = Counter(delivery.channel for delivery in engine_state.deliveries.values() if delivery.dead is dead)
        return [(counts[channel.name], {"channel": channel.name}) for channel in channels.known()]

    with ExitStack() as stack:
        stack.callback(_ALERTS.watch(sample_alerts))
        stack.callback(_WAITING.watch(partial(sample_deliveries, dead=False)))
        stack.callback(_DEAD.watch(partial(sample_deliveries, dead=True)))
        yield
