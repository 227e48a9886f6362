"""A webhook, and the workers that notify it."""

import asyncio
import json
from collections.abc import Callable
from typing import Any

from dwd.base.errors import Unavailable
from dwd.base.notifications import KIND, Rule, encode_rules
from dwd.base.units import TIB
from dwd.objects.notifications.disk_budget import DiskBudget
from dwd.objects.notifications.outbox_worker import OutboxWorker
from dwd.objects.notifications.webhook import Webhook
from dwd.objects.notifications.worker import NotifyWorker
from dwd.objects.values import Caller, ObjectHeaders
from dwd.runtime.clock import SystemClock
from dwd.runtime.worker import Progress
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.objects.bodies import BytesBody

ADMIN = Caller(user="u", access_key="", admin=True)
RULE = Rule(rule_id="all", form="TopicConfiguration", webhook="hook", events=("s3:ObjectCreated:*",), prefix="in/")


class AheadClock(SystemClock):
    """The clock of the machine, or one that is ahead of it."""

    seconds = 0.0

    def monotonic(self) -> float:
        return super().monotonic() + self.seconds


class Hook:
    """Webhooks that may be away: all of them, or those named in `slow`, which never answer."""

    def __init__(self) -> None:
        self.away = False
        self.told: list[dict[str, Any]] = []
        self.slow: dict[str, asyncio.Event] = {}

    async def post(self, webhook: Webhook, body: bytes) -> None:
        if webhook.name in self.slow:
            await self.slow[webhook.name].wait()
        if self.away:
            raise Unavailable("notifying.webhook_failed", "away")
        self.told += json.loads(body)["Records"]

    def names(self) -> list[tuple[str, str]]:
        return [(one["eventName"], one["s3"]["object"]["key"]) for one in self.told]


def worker(
    node: ObjectNode,
    hook: Hook,
    clock: AheadClock | None = None,
    webhook_of: Callable[[str], Webhook | None] = lambda name: Webhook(name=name, url="http://hook"),
) -> NotifyWorker:
    return NotifyWorker(
        meta=node.meta,
        clock=clock or node.context.clock,
        tasks=node.context.tasks,
        poster=hook,
        webhook_of=webhook_of,
        region="here",
    )


def outbox_worker(node: ObjectNode, free: Callable[[], int] = lambda: TIB) -> OutboxWorker:
    clock, (row, *_) = node.context.clock, node.meta.view.topology().nodes
    room = DiskBudget(node=row.node, meta=node.meta, disk=lambda: (free(), TIB), clock=clock)
    return OutboxWorker(meta=node.meta, clock=clock, room=room)


async def finish(found: NotifyWorker) -> None:
    while await found.work() is Progress.BUSY:
        pass


async def put(node: ObjectNode, key: str) -> None:
    await node.service.put(ADMIN, "bkt", key, BytesBody(b"data"), headers=ObjectHeaders(), deadline=soon())


async def set_rules(node: ObjectNode, *rules: Rule) -> None:
    await node.service.set_document(ADMIN, "bkt", KIND, encode_rules(rules), deadline=soon())
