"""What the upgrade feature does before a node listens."""

from pathlib import Path
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from dwd.api.plugins.registry import BUILDS, JOBS
from dwd.features.upgrade import startup
from dwd.features.upgrade.regions import messages
from dwd.regions.membership.ports import Ask
from dwd.runtime import lazy


async def started(hook=None):
    context = MagicMock(build=AsyncMock())
    context.get.return_value = Mock(hook=hook, stateful_set="")
    await startup.start(context)
    return context


async def test_agent_is_built_when_another_region_first_asks():
    context = await started()
    handlers = dict(call.args for call in context.regions.links.serve.call_args_list)
    assert set(handlers) == {one for one in vars(messages).values() if Ask in getattr(one, "__bases__", ())}
    context.build.assert_not_called()
    await handlers[messages.AskClaimant]("east", "request")
    context.build.return_value.answer.assert_awaited_once_with("east", "request")
    assert lazy.load_now(*context.build.call_args.args)


@pytest.mark.parametrize("hook", [None, Path("/hook")])
async def test_features_are_loaded_at_once_when_a_hook_may_replace_the_installation(hook, monkeypatch):
    monkeypatch.setattr(lazy, "load", load := AsyncMock())
    await started(hook)
    loaded = {call.args[0] for call in load.call_args_list}
    others = {"dwd.features.alerting.api.queries:add_status", "dwd.features.slo.months:workers"}
    assert loaded >= {*BUILDS.values(), *(one.build for one in JOBS.values()), *others} if hook else not loaded
