"""SQL is built at its first use. Before that it only reports zeros."""

from contextlib import AsyncExitStack
from unittest.mock import MagicMock

import pytest

from dwd.base.errors import NotFound
from dwd.features.sql import startup, wiring
from dwd.features.sql.core.findings import Technique
from dwd.features.sql.feature import FEATURE
from dwd.runtime.clock import SystemClock


@pytest.mark.parametrize("waking", [None, NotFound("worker.unknown", "the node does not run its workers yet")])
async def test_workers_are_due_and_woken_when_the_query_service_is_built(tmp_path, waking):
    async with AsyncExitStack() as stack:
        context = MagicMock(components={}, stack=stack, clock=SystemClock())
        context.get = lambda kind: context.components.get(kind, MagicMock())
        context.paths.sql, context.workers.wake.side_effect = tmp_path / "sql", waking
        context.components[wiring.intrusion_worker] = MagicMock()
        await startup.start(context)
        open_queries = startup._OPEN.callbacks()[-1]
        idle = list(open_queries())
        assert len(startup.SUSPICIOUS.values()) == len(Technique)
        assert not any(spec.when(context) for spec in FEATURE.workers)

        queries = wiring.query_service(context)

        assert idle == queries.readings()
        woken = [call.args[0] for call in context.workers.wake.call_args_list]
        assert woken == [spec.name for spec in FEATURE.workers if spec.when(context)] == ["sql.usage", "sql.watch"]
        queries.readings = lambda: 7
        assert open_queries() == 7
