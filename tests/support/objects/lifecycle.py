"""Applies lifecycle rules to a bucket at a later date."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from dwd.base.units import DAY_MS
from dwd.objects.core.lifecycle_rules import LIFECYCLE, Rule, Rules, encode_rules
from dwd.objects.lifecycle.worker import LifecycleWorker
from dwd.objects.values import Caller, ListRequest, ObjectHeaders
from dwd.runtime.clock import SystemClock
from dwd.runtime.worker import Progress
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import ObjectNode, object_node
from tests.support.objects.bodies import BytesBody

ADMIN = Caller(user="u", access_key="", admin=True)


class LaterClock(SystemClock):
    """The clock of the machine, some days later."""

    days = 0.0

    def unix_ms(self) -> int:
        return super().unix_ms() + int(self.days * DAY_MS)


@asynccontextmanager
async def with_bucket(directory: Path) -> AsyncIterator[ObjectNode]:
    async with object_node(directory) as found:
        await found.service.create_bucket(ADMIN, "bkt", deadline=soon())
        yield found


async def put(node: ObjectNode, key: str, data: bytes = b"data", **said: Any) -> None:
    await node.service.put(ADMIN, "bkt", key, BytesBody(data), headers=ObjectHeaders(**said), deadline=soon())


async def rule(node: ObjectNode, *rules: Rule) -> None:
    await node.service.set_document(ADMIN, "bkt", LIFECYCLE, encode_rules(Rules(rules=rules)), deadline=soon())


async def keys(node: ObjectNode) -> list[str]:
    page = await node.service.list(ADMIN, ListRequest(bucket="bkt"), deadline=soon())
    return [one.key for one in page.objects]


async def finish(found: LifecycleWorker) -> None:
    while await found.work() is Progress.BUSY:
        pass
