"""Rights to jobs that depend on the state of the cluster, and the record of a refusal."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from dwd.api.admin.job_access import require_start
from dwd.base.errors import PermissionDenied
from dwd.features.runbooks.api.lint import known_verbs
from dwd.features.runbooks.api.local_admin import LocalAdmin
from dwd.features.runbooks.core.admin_port import Actor
from dwd.features.upgrade.core.values import ROLLBACK, Phase
from dwd.meta.core.control.rows import Role
from dwd.net.middleware.chain import Middleware


def context_in(phase: Phase) -> SimpleNamespace:
    book = SimpleNamespace(newest=AsyncMock(return_value=SimpleNamespace(phase=phase, lowering=False)))
    view = SimpleNamespace(operators=lambda: SimpleNamespace(operators=()))
    return SimpleNamespace(upgrades=SimpleNamespace(book=book), meta=SimpleNamespace(view=view))


async def test_only_an_admin_rolls_back_what_was_finalised() -> None:
    await require_start(context_in(Phase.ROLLING_BACK), Role.OPERATOR, ROLLBACK, ())
    await require_start(context_in(Phase.FINALIZED), Role.ADMIN, ROLLBACK, ())
    with pytest.raises(PermissionDenied, match="finalised"):
        await require_start(context_in(Phase.FINALIZED), Role.OPERATOR, ROLLBACK, ())


async def test_refusals_of_a_runbook_are_recorded() -> None:
    known_verbs()  # loads the messages of all services, as a daemon does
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
