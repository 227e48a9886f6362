"""Quotas as operators set them."""

from __future__ import annotations

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from dwd.api.admin.rpc.lifecycle import set_quota
from dwd.base.ids import CONTROL_GROUP, NodeId
from dwd.meta.core.control import quotas
from dwd.meta.core.control.commands import Holder, Quota, UpdateNode
from dwd.meta.core.control.rows import Domain, NodeAddresses
from dwd.meta.core.versions import OLDEST
from tests.support.fakes.meta_nodes import CLOCK, running, soon


async def test_quota_waits_for_a_version_that_all_nodes_know(tmp_path: Path) -> None:
    addresses = NodeAddresses(grpc="", s3="", admin="")
    async with running(tmp_path, 1) as nodes:
        meta = nodes[NodeId(1)].client
        told = UpdateNode(node=NodeId(1), addresses=addresses, domain=Domain(), version_newest=quotas.VERSION)
        await meta.control(told, deadline=soon())
        context: Any = SimpleNamespace(meta=meta, clock=CLOCK, deadline=soon)
        async with asyncio.TaskGroup() as group:
            setting = group.create_task(set_quota(context, Holder.USER, "u", Quota(bytes=5)))
            await asyncio.sleep(0)
            for version in range(OLDEST + 1, quotas.VERSION + 1):
                await meta.set_version(CONTROL_GROUP, version, deadline=soon())
        assert setting.result().quota == Quota(bytes=5)
