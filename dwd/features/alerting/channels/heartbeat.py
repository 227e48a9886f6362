"""Pings OpsGenie heartbeats. OpsGenie raises an alert when the pings stop, so a dead cluster is noticed."""

import asyncio
from collections.abc import Callable

from dwd.base.clock import Clock
from dwd.base.errors import Unavailable
from dwd.features.alerting.channels.core.notification import Delivered, Outcome
from dwd.features.alerting.channels.core.vendors import opsgenie
from dwd.features.alerting.channels.sender import post
from dwd.features.alerting.channels.store import ChannelStore
from dwd.features.alerting.wiring import alert_service
from dwd.features.context import FeatureContext
from dwd.runtime.worker import Progress


class HeartbeatWorker:
    """Pings OpsGenie heartbeats while `is_watching` reports that this node evaluates the alert rules."""

    name = "alerting.heartbeat"
    idle_seconds = 30.0

    def __init__(self, store: ChannelStore, clock: Clock, is_watching: Callable[[], bool]) -> None:
        self._store, self._clock, self._is_watching = store, clock, is_watching

    async def work(self) -> Progress:
        """Pings every heartbeat, and then raises Unavailable for the first that failed."""
        names = (
            [channel.name for channel in self._store.list_local() if channel.genie.heartbeat]
            if self._is_watching()
            else []
        )
        for name, outcome in zip(names, await asyncio.gather(*map(self._ping, names)), strict=True):
            if not isinstance(outcome, Delivered):
                message = f"heartbeat ping failed for channel {name}: {outcome.reason}"
                raise Unavailable("alert.heartbeat_failed", message, hint=f"see `dwctl alert channels show {name}`")
        return Progress.IDLE

    async def _ping(self, name: str) -> Outcome:
        channel, secrets = self._store.decrypt_cached(name)
        return await post(channel, secrets, opsgenie.build_heartbeat_request(channel, secrets), clock=self._clock)


def workers(context: FeatureContext) -> tuple[HeartbeatWorker]:
    store = ChannelStore(meta=context.meta, clock=context.clock, ring=context.keyring())
    return (HeartbeatWorker(store, context.clock, alert_service(context).evaluation.is_evaluating),)
