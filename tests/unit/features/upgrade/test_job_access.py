"""Rights to jobs that depend on the state of the cluster, and the record of a refusal."""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, MagicMock

import pytest

from dwd.api.admin.job_access import require_may_start
from dwd.base.errors import PermissionDenied
from dwd.features.runbooks.api.local_admin import LocalAdmin
from dwd.features.runbooks.core.admin_port import Actor
from dwd.features.upgrade.core.values import ROLLBACK, Phase
from dwd.features.upgrade.store import UpgradeStore
from dwd.meta.core.control.rows import Role
from dwd.net.middleware.chain import Middleware


@pytest.fixture
def context_in(monkeypatch: pytest.MonkeyPatch) -> Callable[[Phase], Any]:
    def make(phase: Phase) -> Any:
        newest = AsyncMock(return_value=SimpleNamespace(phase=phase, lowering=False))
        monkeypatch.setattr(UpgradeStore, "newest", newest)
        context = MagicMock()
        context.components.__contains__.return_value = True
        context.components.__getitem__.return_value.desk.book.newest = newest
        return context

    return make


async def test_only_an_admin_rolls_back_what_was_finalised(context_in: Callable[[Phase], Any]) -> None:
    await require_may_start(context_in(Phase.ROLLING_BACK), Role.OPERATOR, ROLLBACK, ())
    await require_may_start(context_in(Phase.FINALIZED), Role.ADMIN, ROLLBACK, ())
    with pytest.raises(PermissionDenied, match="finalized"):
        await require_may_start(context_in(Phase.FINALIZED), Role.OPERATOR, ROLLBACK, ())


async def test_refusals_of_a_runbook_are_recorded(context_in: Callable[[Phase], Any]) -> None:
    middleware, seen = Middleware(), []
    middleware.observers.append(seen.append)
    admin = LocalAdmin(context_in(Phase.FINALIZED), (), middleware)
    otto = Actor(name="operator/otto", role=Role.OPERATOR, person="operator/otto")
    with pytest.raises(PermissionDenied):
        await admin.call(otto, "RegionUpgrades/AllowRegionUpgrade", {})
    with pytest.raises(PermissionDenied):
        async with admin.starting(otto, ROLLBACK, {}):
            pass
    assert [(one.who, one.refused) for one in seen] == [("operator/otto", True)] * 2
