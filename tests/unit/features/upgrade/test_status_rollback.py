"""The status calls a rollback open only if `dwctl upgrade rollback` would start one."""

import asyncio
from typing import Any
from unittest.mock import AsyncMock, MagicMock

import pytest

from dwd.base.errors import SafetyRefused
from dwd.features.upgrade.api import servicer
from tests.support.fakes.upgrade_site import OLD, Site
from tests.support.features.upgrades import finalized, virtually


@virtually
async def test_status_reports_what_blocks_a_rollback(monkeypatch: pytest.MonkeyPatch) -> None:
    site = Site()
    context: Any = MagicMock(jobs=site.jobs)
    context.meta.version.return_value, context.meta.view.live_jobs.return_value = site.series.version, ()
    monkeypatch.setattr(servicer, "UpgradeStore", lambda *_: site.store)
    monkeypatch.setattr(servicer, "cluster_status", AsyncMock(return_value=MagicMock(nodes=())))

    async def rollback() -> str:
        return (await servicer.read_upgrade_status(context, 0)).way_back

    await finalized(site)
    assert (await rollback()).startswith("open: a rollback")
    site.machines["n2"].lacks = OLD
    assert await rollback() == "closed: 1.1.0 is not installed on n2; run `dwd slot install` there"
    site.barred = SafetyRefused("migration.irreversible", "the audit log has a rotated key")
    assert await rollback() == "closed: the audit log has a rotated key"
    monkeypatch.setattr(site, "snapshot", asyncio.Event().wait)
    assert (await rollback()).startswith("unknown: ")
