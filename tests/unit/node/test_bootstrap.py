"""The founding of a store raises every Raft group to the newest version."""

import asyncio
from unittest.mock import Mock

import pytest

from dwd.base.errors import DwError, InvalidArgument
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.versions import NEWEST
from dwd.node.setup import bootstrap
from tests.support.fakes.meta_group import Group


@pytest.fixture
def group(tmp_path, monkeypatch):
    monkeypatch.setattr(bootstrap, "_list_initial_groups", lambda _: (CONTROL_GROUP,))
    group = Group(tmp_path, CONTROL_GROUP)
    yield group
    group.close()


async def upgrade(group, set_version):
    meta = Mock(version=lambda _: group.machine.version(), set_version=set_version)
    await bootstrap.upgrade_group_versions(meta, Mock(), Mock(monotonic=lambda: 0.0))


@pytest.mark.parametrize("late", [None, 2, NEWEST - 1])
async def test_newest_version_is_reached_when_steps_overtake_each_other(group, late):
    async def set_version(_group, version, **_):
        for _ in range(2 if version == late else 1):
            await asyncio.sleep(0)
        if isinstance(outcome := group.send(SetVersion(version=version)), DwError):
            raise outcome

    await upgrade(group, set_version)
    assert group.machine.version() == NEWEST


async def test_founding_fails_when_a_step_is_refused_in_its_turn(group):
    async def set_version(*_, **__):
        raise InvalidArgument("meta.version_skipped", "refused")

    with pytest.raises(InvalidArgument):
        await upgrade(group, set_version)
