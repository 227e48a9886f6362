"""Lets the rest of the daemon read alerts, change them, and submit reports for delivery."""

from collections.abc import Callable
from contextlib import suppress

from dwd.base.errors import Busy, DeadlineExceeded, NotFound, Unavailable
from dwd.base.frozen import frozen
from dwd.features.alerting.channels.core.notification import Notification
from dwd.features.alerting.core.rule import Severity
from dwd.features.alerting.engine.core import outbox, policies
from dwd.features.alerting.engine.core.engine_state import EngineState
from dwd.features.alerting.engine.core.incidents import AlertContext
from dwd.features.alerting.engine.core.overrides import effective_rules
from dwd.features.alerting.engine.core.silences import Muter
from dwd.features.alerting.engine.core.values import Alert, Incident, State, parse_prefixed_id
from dwd.features.alerting.engine.evaluation import Evaluation
from dwd.features.alerting.engine.quorum_loss import Quorum, QuorumLossNotifier
from dwd.features.alerting.engine.store import EngineStore

_URGENCY = {State.FIRING: 0, State.ACKNOWLEDGED: 1, State.PENDING: 2}


@frozen
class AlertSnapshot:
    """The alerts at one moment.

    `stale` means that they were read from the local replica, because the control Raft group's leader did not respond.
    """

    stored: EngineState
    config: AlertContext
    unix_ms: int
    stale: bool
    alerts: tuple[Alert, ...]
    """The open alerts: firing, then acknowledged, then pending, and the most severe first within each state.

    During a quorum loss, the alert about it comes first. That alert is not in the stored state.
    """
    muting: Muter

    def incident_of(self, alert: Alert) -> Incident | None:
        return next((incident for incident in self.stored.incidents.values() if alert.number in incident.alerts), None)

    def list_unrouted_rules(self) -> tuple[str, ...]:
        """Returns the critical rules whose alerts would reach no channel.

        Each rule is tested with an alert that has no labels of its own, so routes that require such a label do not
        count.
        """
        ordered = policies.sort_policies(self.stored.policies)
        rules = effective_rules(self.config.rules, self.stored.tunings).values()
        samples = (Alert(rule=rule.name, labels=(), severity=rule.severity, since_unix_ms=0) for rule in rules)
        return tuple(
            alert.rule
            for alert in samples
            if alert.severity is Severity.CRITICAL
            and not policies.choose_channels(policies.policy_for(alert, ordered), alert, self.config.channels)
        )


@frozen
class AlertService:
    """A node's access to alerts. Its calls raise whatever `EngineStore` raises."""

    store: EngineStore
    config: Callable[[], AlertContext]
    unix_ms: Callable[[], int]
    quorum: Quorum
    evaluation: Evaluation
    quorum_loss: QuorumLossNotifier

    async def snapshot(self, *, nearby: bool = False) -> AlertSnapshot:
        """Returns the current alerts.

        Without a quorum, it reads the local replica, because alerts matter most during such an outage. With `nearby`,
        it always reads the local replica and does not wait for a quorum.
        """
        if self.quorum.is_led():
            with suppress(Unavailable, DeadlineExceeded, Busy):
                return self.snapshot_of(await self.store.read(nearby=nearby))
        return self.snapshot_of(await self.store.read(nearby=True), stale=True)

    def snapshot_of(self, stored: EngineState, *, stale: bool = False) -> AlertSnapshot:
        config, unix_ms, outage = self.config(), self.unix_ms(), self.quorum_loss.outage
        alerts = sorted(stored.alerts.values(), key=lambda a: (_URGENCY[a.state], -a.severity, a.number, a.key))
        return AlertSnapshot(
            stored=stored,
            config=config,
            unix_ms=unix_ms,
            stale=stale,
            alerts=(*([outage.alert] if outage and (stale or self.evaluation.get_write_error()) else ()), *alerts),
            muting=Muter(alerts, (*stored.silences.values(), *config.maintenance), config.rules, unix_ms),
        )

    async def find(self, snapshot: AlertSnapshot, name: str) -> Alert:
        """Finds an alert by its ID, even if it is resolved. For a rule name, returns the rule's worst open alert.

        Raises NotFound, InvalidArgument.
        """
        number = None if name in snapshot.config.rules else parse_prefixed_id(name, "a", "an alert ID or rule name")
        for alert in snapshot.alerts:
            if name in {alert.name, alert.rule}:
                return alert
        if number is None:
            hint = f"see `dwctl alert history rule={name}`"
            raise NotFound("alert.not_found", f"rule {name} has no open alert", hint=hint)
        if number <= snapshot.stored.head.numbers.get("alert", 0):
            async for alert in self.store.history(nearby=snapshot.stale):
                if alert.number == number:
                    return alert
        raise NotFound("alert.not_found", f"alert {name} not found", hint="see `dwctl alert list`")

    async def send(self, key: str, report: Notification) -> int:
        """Queues a report for each channel that accepts reports, and returns the number of those channels.

        Repeating a key within 40 days does nothing, and returns 0. Raises InvalidArgument if the report is too large.
        """
        channels = [channel.name for channel in self.config().channels if channel.reports]
        return await self.store.change(lambda draft: outbox.enqueue_report(draft, key, report, channels))
