"""Pruned secrets are kept for a limited time, and only for their former server."""

from pathlib import Path

from dwd.api.admin.kinds.remotes import RemoteEntry, RemoteHandler
from dwd.features.apply import memory as module
from dwd.features.apply.memory import Memory
from dwd.features.apply.planner import Planner
from dwd.meta.core.control.rows import Role
from tests.support.fakes.iam import admin_context
from tests.support.fakes.object_node import object_node

REMOTE = {"endpoint": "http://127.0.0.1:1", "access_key": "ann"}


async def test_pruned_secret_returns_only_to_its_server_and_expires(tmp_path: Path, monkeypatch) -> None:
    async def plan_secrets(**changes: str) -> list[str]:
        await memory.load()
        planner = Planner({"remotes": RemoteHandler(context)}, Role.ADMIN, memory=memory)
        plan = await planner.plan({"remotes": {"far": REMOTE | changes}})
        return [call.fields["secret_key"] for _, call in plan.calls]

    async with object_node(tmp_path) as node:
        memory = Memory(context := admin_context(node))
        await memory.save_pruned("remotes/far", RemoteEntry(**REMOTE, secret_key="open-sesame"))
        assert await plan_secrets() == ["open-sesame"]
        assert await plan_secrets(endpoint="http://127.0.0.1:2") == []
        monkeypatch.setattr(module, "PRUNED_DAYS", -1)
        assert await plan_secrets() == []
        await memory.forget_pruned(())
        await memory.load()
        assert not memory.expired
