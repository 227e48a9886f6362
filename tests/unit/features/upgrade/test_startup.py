"""What the upgrade feature does before a node listens."""

from unittest.mock import AsyncMock, MagicMock, Mock

from dwd.features.upgrade import startup
from dwd.features.upgrade.regions import messages
from dwd.regions.membership.ports import Ask
from dwd.runtime import lazy


async def started():
    context = MagicMock(build=AsyncMock())
    context.get.return_value = Mock(stateful_set="")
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
