"""A restore into a cluster that is not finalized brings back the data, and names the settings that must wait."""

from __future__ import annotations

from dataclasses import replace

import pytest

from dwd.api.plugins.registry import CATALOGUE
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.versions import NEWEST
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.restore_site import Site


async def test_restore_skips_and_names_newer_settings(site: Site, fresh: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    of_bucket = CATALOGUE["objects.minio_compatible"].key(bucket="photos")
    saved = {"heal.deadline": "2d", of_bucket: "on", "heal.exposure_minutes": "5"}
    for key, value in saved.items():
        await site.meta.control(SetSetting(name=key, value=value), deadline=soon())
    await site.put("key", b"data")
    await site.back_up()
    for name in ("heal.deadline", "objects.minio_compatible"):
        monkeypatch.setitem(CATALOGUE, name, replace(CATALOGUE[name], since=NEWEST + 1))

    plan = await fresh.plan(accounts="true")
    await fresh.restore(accounts="true")

    assert [fresh.meta.view.topology().setting(key) for key in saved] == ["", "", "5"]
    assert "heal.deadline=2d is not restored" in plan
    assert "objects.minio_compatible=on of bucket photos is not restored" in plan
    assert await fresh.get("key") == b"data"
