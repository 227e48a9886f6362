"""When the workers that features declare are built and stopped."""

from contextlib import AsyncExitStack
from unittest.mock import AsyncMock, Mock, call

from dwd.api.plugins.feature import Feature, WorkerSpec
from dwd.node.feature_host import start_workers
from tests.support.fakes.waiting import until


async def test_worker_that_is_due_is_built_though_it_never_gets_to_work() -> None:
    """Pausing a worker before its first use must not hide its gauges."""
    context, spec = Mock(workers=Mock(stop=AsyncMock())), WorkerSpec("paused", "reference")
    context.build = AsyncMock(return_value=[spec])
    async with AsyncExitStack() as stack:
        await start_workers(context, [Feature(name="one", workers=(spec,))], before_drain=stack, after_drain=stack)
        for watch in context.meta.view.watch_throttled.call_args_list:
            watch.args[0]()
        await until(lambda: context.build.called)


async def test_only_workers_that_call_the_listeners_stop_before_these_drain() -> None:
    context = Mock(workers=Mock(stop=AsyncMock()))
    feature = Feature(name="one", workers=(WorkerSpec("export", ""), WorkerSpec("probe", "", calls_listeners=True)))
    async with AsyncExitStack() as after_drain:
        async with AsyncExitStack() as before_drain:
            await start_workers(context, [feature], before_drain=before_drain, after_drain=after_drain)
        assert context.workers.stop.call_args_list == [call("probe")]
    assert context.workers.stop.call_args_list == [call("probe"), call("export")]
