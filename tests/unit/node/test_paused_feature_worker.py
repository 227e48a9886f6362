"""Pausing a worker before its first use must not hide its gauges."""

from unittest.mock import AsyncMock, Mock

from dwd.api.plugins.feature import Feature, WorkerSpec
from dwd.node.feature_host import running_workers
from tests.fakes.waiting import until


async def test_worker_that_is_due_is_built_though_it_never_gets_to_work() -> None:
    context, spec = Mock(workers=Mock(stop=AsyncMock())), WorkerSpec("paused", "reference")
    context.build = AsyncMock(return_value=[spec])
    async with running_workers(context, [Feature(name="one", workers=(spec,))]):
        control_changed = context.meta.view.watch.call_args.args[0]
        control_changed()
        await until(lambda: context.build.called)
