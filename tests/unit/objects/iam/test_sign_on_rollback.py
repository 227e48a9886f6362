"""Release 1.2 sends no client secret, so a rollback would lock out the operators who need one."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from dwd.api.admin import iam
from dwd.api.admin.single_sign_on import SingleSignOn
from dwd.base.errors import SafetyRefused
from dwd.features.upgrade.rollback_guard import RollbackGuard
from dwd.meta.core.control.iam.entities import ISSUER, Entity
from tests.support.fakes.iam import admin_context
from tests.support.fakes.object_node import object_node


async def test_client_secret_bars_a_rollback(tmp_path: Path) -> None:
    async with object_node(tmp_path) as node:
        context = admin_context(node)
        sign_on, guard = SingleSignOn(context), RollbackGuard(AsyncMock(), context)
        await iam.put_entity(context, Entity.PROVIDER, "corp", {ISSUER: "https://localhost"})
        await sign_on.enable("corp", "dwd", ["admin:sub=ann"], [], by="op", client_secret="hidden")
        await guard.way_back(20)
        with pytest.raises(SafetyRefused, match="client secret of corp"):
            await guard.way_back(19)
        await sign_on.enable("corp", "dwd", ["admin:sub=ann"], [], by="op")
        await guard.way_back(19)
