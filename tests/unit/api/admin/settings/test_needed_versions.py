"""No setting is stored while a release that ignores it may run."""

from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from dwd.api.admin.kinds.settings import SettingHandler
from dwd.api.plugins.registry import CATALOGUE
from dwd.base.errors import Conflict, SafetyRefused
from dwd.base.ids import CONTROL_GROUP
from dwd.base.releases import PREVIOUS_SERIES
from dwd.features.compliance.enforcement.floors import FLOORS
from dwd.features.upgrade.rollback_guard import RollbackGuard
from dwd.meta.core.control.commands import SetSetting
from tests.support.fakes.iam import admin_context
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node
from tests.unit.api.admin.settings.desk import opened

BEFORE = PREVIOUS_SERIES.version


@pytest.fixture
def new_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    """Pretends that this release added three settings."""
    for name in ("heal.deadline", "approvals.delay", "scrub.window"):
        monkeypatch.setitem(CATALOGUE, name, replace(CATALOGUE[name], since=BEFORE + 1))


pytestmark = pytest.mark.usefixtures("new_settings")


async def test_new_settings_are_refused_until_finalizing(tmp_path: Path) -> None:
    changes = [
        ("heal.deadline", "2d", {}),
        ("approvals.delay", "1h", {}),
        ("scrub.window", "22:00-06:00", {"node": "n1"}),
    ]
    async with opened(tmp_path, version=BEFORE) as desk:
        for name, value, scope in changes:
            with pytest.raises(Conflict, match=f"{name} requires") as caught:
                await desk.set(name, value, **scope)
            assert caught.value.code == "meta.version_needed"
        assert await desk.history() == []
        await desk.context.meta.set_version(CONTROL_GROUP, BEFORE + 1, deadline=soon())
        for name, value, scope in changes:
            await desk.set(name, value, **scope)
        assert len(await desk.history()) == len(changes)


async def test_plan_of_a_file_refuses_a_new_setting(tmp_path: Path) -> None:
    async with opened(tmp_path, version=BEFORE) as desk:
        handler = SettingHandler(desk.context)
        with pytest.raises(Conflict, match=r"heal\.deadline requires"):
            await handler.combine(await handler.plan_put("heal.deadline", "2d", None))


async def test_value_that_was_stored_too_early_can_be_unset_but_not_brought_back(tmp_path: Path) -> None:
    async with opened(tmp_path, version=BEFORE) as desk:
        await desk.context.meta.control(SetSetting(name="heal.deadline", value="2d"), deadline=soon())
        await desk.set("heal.pace", "1MiB")
        await desk.set("heal.deadline", None)
        with pytest.raises(Conflict, match=r"heal\.deadline requires"):
            await desk.roll_back()


async def test_new_setting_blocks_the_rollback_of_an_upgrade(tmp_path: Path) -> None:
    name = "heal.deadline"
    async with object_node(tmp_path) as node:
        context = admin_context(node)
        guard = RollbackGuard(AsyncMock(), context)
        await context.meta.control(SetSetting(name=name, value="2d"), deadline=soon())
        await guard.way_back(BEFORE + 1)
        with pytest.raises(SafetyRefused, match=f"{PREVIOUS_SERIES.name} would ignore the settings {name}"):
            await guard.way_back(BEFORE)
        await context.meta.control(SetSetting(name=name, value=""), deadline=soon())
        await guard.way_back(BEFORE)


def test_compliance_frameworks_write_only_settings_that_every_release_has() -> None:
    """Enabling a framework writes them without checking the active version."""
    assert [floor.setting.name for floor in FLOORS if floor.setting.since] == []
