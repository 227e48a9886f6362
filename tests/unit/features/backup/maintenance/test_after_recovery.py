"""After the recovery of a lost quorum, backups may hold changes that the shards have lost."""

from dataclasses import replace

import pytest

from dwd.api.admin.recoveries import PREFIX
from dwd.features.backup.capture.policy_cursors import policy_cursors
from dwd.features.backup.capture.status import read_policy_status
from dwd.meta.core.control.commands import SetSetting
from tests.support.fakes.meta_nodes import soon
from tests.unit.features.backup.maintenance.conftest import Keep


async def test_policy_alarms_until_its_next_base_when_the_cluster_was_recovered(keep: Keep) -> None:
    await keep.back_up()
    await keep.parts.meta.control(SetSetting(name=f"{PREFIX}1", value="{}"), deadline=soon())
    await keep.back_up()
    assert "backup run p --full" in "".join((await read_policy_status(keep.parts, "p", keep.policy)).alarms)
    await keep.done("backup.run", policy="p", full="true")
    assert not (await read_policy_status(keep.parts, "p", keep.policy)).alarms


@pytest.mark.parametrize("since", [True, False])
async def test_base_of_1_1_alarms_only_when_the_cluster_was_recovered_since(keep: Keep, since: bool) -> None:
    if since:
        await keep.back_up()
    await keep.parts.meta.control(SetSetting(name=f"{PREFIX}1", value="{}"), deadline=soon())
    await keep.back_up()
    epoch = keep.parts.meta.view.topology().shard_map.epoch
    await policy_cursors(keep.parts).update(
        "p", lambda old: replace(old, source=replace(old.source, recoveries=None, shard_map_epoch=epoch))
    )
    assert bool((await read_policy_status(keep.parts, "p", keep.policy)).alarms) is since
    await keep.back_up()  # the base that follows the upgrade
    assert bool((await read_policy_status(keep.parts, "p", keep.policy)).alarms) is since
