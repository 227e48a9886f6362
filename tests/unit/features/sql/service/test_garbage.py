"""The daemon collects garbage in full only rarely. So no rows may hang in a cycle, however a query ends."""

import asyncio
import gc
from contextlib import suppress

import pytest

from dwd.base.errors import DwError
from dwd.features.sql.core.answers import Batch
from dwd.features.sql.core.statements import Statement
from dwd.features.sql.engine.channel import Frame
from dwd.features.sql.engine.source_server import SourceServer
from dwd.runtime.clock import SystemClock
from tests.support.fakes.sql_service import Node
from tests.support.fakes.sql_worker import Sql


def kept() -> int:
    return sum(type(one) in {Batch, Frame, SourceServer} for one in gc.get_objects())


@pytest.mark.parametrize("ending", ["done", "left", "cancelled", "failed"])
def test_nothing_large_of_a_query_waits_for_the_collector(sql: Sql, ending: str) -> None:
    async def ask(node: Node) -> None:
        async with node.queries.run(node.requester(), Statement(text="from range(20000)")) as parts:
            async for part in parts:
                if isinstance(part, Batch) and ending == "left":
                    return
                if isinstance(part, Batch) and ending == "cancelled":
                    await node.queries.cancel(node.queries.list_open()[0].id)

    async def story() -> None:
        node = Node(SystemClock())
        node.queries._engine = sql.pool
        node.control.settings |= {"sql.rows": "5000" if ending == "failed" else "20000", "sql.timeout": "10m"}
        node.control.settings["sql.sandbox_required"] = "off"
        with suppress(DwError):
            await ask(node)
        assert node.queries.history[0].state == ending.replace("left", "cancelled")
        await node.tasks.close()
        await asyncio.sleep(0)

    gc.disable()
    try:
        before = kept()
        sql.runner.run(story())
        assert kept() <= before
    finally:
        gc.enable()
