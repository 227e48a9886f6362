"""Notifies alert channels of the operation that removes or mutes them, which the alert engine no longer can."""

import asyncio
from collections.abc import Iterable
from contextlib import suppress

import structlog

from dwd.base.errors import DwError
from dwd.features.alerting.channels.core.channel import Channel, Secrets
from dwd.features.alerting.channels.core.notification import Action, AlertLine, Delivered, Notification, Retry
from dwd.features.alerting.channels.store import ChannelStore
from dwd.features.alerting.wiring import alert_service
from dwd.features.approvals.alerts import REMOVED
from dwd.features.approvals.core.operation import Operation
from dwd.features.approvals.signals import build_labels
from dwd.features.context import FeatureContext
from dwd.runtime import lazy

PAUSES_SECONDS = (0, 2, 10, 60, 240)

_log = structlog.get_logger("dwd.approvals")


class DirectNotice:
    """Reads the channels and their secrets before the operation, and sends to them after it."""

    def __init__(self, context: FeatureContext, names: Iterable[str]) -> None:
        self._context, self._channels = context, list[tuple[Channel, Secrets]]()
        store = ChannelStore(meta=context.meta, clock=context.clock, ring=context.keyring())
        for name in names:
            with suppress(DwError):  # a damaged channel must stay removable
                self._channels.append(store.decrypt_cached(name))

    def send(self, operation: Operation) -> None:
        """Delivers in the background, so that a dead channel does not hold up its own removal."""
        for channel, secrets in self._channels:
            _ = self._context.tasks.spawn(self._deliver(channel, secrets, operation), name="approvals.notice")

    async def _deliver(self, channel: Channel, secrets: Secrets, operation: Operation) -> None:
        try:
            deliver = await lazy.load("dwd.features.alerting.channels.sender:deliver")
            notification = self._build_notification(operation)
            for pause in PAUSES_SECONDS:
                await asyncio.sleep(pause)
                outcome = await deliver(channel, secrets, notification, clock=self._context.clock)
                if not isinstance(outcome, Delivered):
                    _log.warning(
                        "cannot notify a channel",
                        channel=channel.name,
                        reason=outcome.reason,
                        hint="run `dwctl alert test`",
                    )
                if not isinstance(outcome, Retry):
                    break
        except Exception:  # noqa: BLE001 - on this task it would end the node
            _log.exception("cannot notify a channel", channel=channel.name)

    def _build_notification(self, operation: Operation) -> Notification:
        labels, now = build_labels(operation), self._context.clock.unix_ms()
        return Notification(
            action=Action.TRIGGER,
            dedup_key=f"dwd-{operation.id}",
            delivery_id=f"dwd-{operation.id}",
            cluster=alert_service(self._context).config().cluster,
            region=self._context.meta.view.region_name(),
            title=REMOVED.summary_of(tuple(labels.items())),
            severity=REMOVED.severity,
            at_unix_ms=now,
            text="This channel may get no further alerts, and no resolution of this one.",
            labels=labels,
            alerts=(AlertLine(rule=REMOVED.name, labels=labels, since_unix_ms=now),),
            command=REMOVED.command,
            runbook=REMOVED.runbook,
        )
