"""An upgrade beside a lost or unchecked device waits only if a restart could make blocks unreadable."""

from dataclasses import replace

import pytest

from dwd.base.ids import hex_id
from dwd.features.upgrade.core.missing_fragments import explain_missing_fragments
from dwd.features.upgrade.core.values import Phase
from dwd.meta.core.control.rows import DeviceState
from tests.support.fakes.upgrade_site import NEW, Site
from tests.support.features.upgrades import failed, impatient, is_at, resumed, virtually  # noqa: F401 - a fixture
from tests.support.survival_worlds import build_world


@pytest.mark.parametrize("awaited", ["rebuild", "check"])
@pytest.mark.parametrize(
    ("profile", "going", "waits"), [("replica-3", 1, False), ("replica-2", 1, True), ("replica-2", 2, False)]
)
async def test_restart_is_judged_without_a_count(awaited, profile, going, waits):
    world = await build_world(int(profile[-1]), disks=(1, 1), profile=profile)
    if awaited == "rebuild":
        world.set_device_state(200, DeviceState.LOST)
        world.apply_layout()
    picture = replace(world.take_snapshot(), suspect_devices=frozenset({200}), scanned=None)
    why = explain_missing_fragments(picture, [going])
    assert [text in why for text in (awaited, hex_id(200), "`dwctl wait heal=done`")] == [waits] * 3
    assert bool(why) == waits


@virtually
async def test_no_node_restarts_until_the_missing_fragments_are_back():
    site = Site()
    site.missing_fragments = "blocks may be unreadable"
    failed(await site.run(), "upgrade.stopped", site.missing_fragments)
    assert not site.switches
    site.missing_fragments = ""
    await resumed(site)
    is_at(site, NEW, Phase.UPGRADED)
