"""A backup may hold a setting that this release no longer has."""

from dataclasses import replace

import pytest

from dwd.features.backup import control
from dwd.meta.core.control.commands import SetSetting
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.restore_site import Site

pytestmark = pytest.mark.slow


async def test_backup_with_a_removed_setting_is_restored(
    site: Site, fresh: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    removed, split = "heal.fully_redundant", control._split_settings
    for key, value in {removed: "repaired", "heal.exposure_minutes": "5"}.items():
        await site.meta.control(SetSetting(name=key, value=value), deadline=soon())
    await site.put("key", b"data")
    with monkeypatch.context() as patch:
        patch.setattr(control, "_split_settings", lambda dr: split(replace(dr, portable=dr.portable | {removed})))
        await site.back_up()

    await fresh.restore(accounts="true")

    assert fresh.meta.view.topology().setting("heal.exposure_minutes") == "5"
    assert await fresh.get("key") == b"data"
