"""A bucket's audit level holds in every region."""

from types import SimpleNamespace

import pytest

from dwd.features.audit.shared_levels import LevelPair, LevelSharing, reconcile
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit
from dwd.regions.accounts import receiver, sender
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, CLOCK, federation

KEY = f"audit.objects@bucket/{BUCKET}"


@pytest.mark.parametrize(
    ("compared", "now", "cluster", "wanted"),
    [
        (("", ""), ("all", ""), "off", ("all", "all")),
        (("", ""), ("", "all"), "off", ("all", "all")),
        (("", ""), ("writes", "strict"), "off", ("strict", "strict")),
        (("", ""), ("strict", "writes"), "off", ("strict", "strict")),
        (("all", "all"), ("writes", "all"), "off", ("writes", "writes")),
        (("all", "all"), ("all", ""), "off", ("", "")),
        (("all", "all"), ("", "strict"), "off", ("strict", "strict")),
        (("", ""), ("", "off"), "all", ("", "off")),
        (("", "off"), ("", "off"), "all", ("", "off")),
    ],
)
def test_a_change_spreads_and_the_stricter_of_two_wins(compared, now, cluster, wanted):
    pairs = [LevelPair(local=local, shared=shared) for local, shared in (compared, now, wanted)]
    assert reconcile(pairs[0], pairs[1], cluster) == pairs[2]


@pytest.mark.slow
async def test_level_that_is_set_in_either_region_holds_in_both(tmp_path, monkeypatch):
    monkeypatch.setattr(sender.AccountSender, "idle_seconds", 0.05)
    monkeypatch.setattr(receiver, "RECORD_CHECK_SECONDS", 0.05)
    monkeypatch.setattr(receiver.AccountReceiver, "idle_seconds", 0.05)
    async with federation(tmp_path, "eu", "us") as world:
        metas = [site.node.meta for site in world.sites]

        async def spread(*levels):
            for meta, level in zip(metas, levels, strict=True):
                if level is not None:
                    edit = SettingEdit(key=KEY, value=level)
                    await meta.control(ChangeSettings(edits=(edit,), by="ann"), deadline=soon())
            for _ in range(2):
                for meta in metas:
                    await meta.refresh_view(deadline=soon())
                    await LevelSharing(SimpleNamespace(meta=meta, clock=CLOCK, deadline=soon)).work()
                await world.converge()
            return [meta.view.topology().setting(KEY) for meta in metas]

        assert await spread("strict", "writes") == ["strict"] * 2
        assert await spread(None, "writes") == ["writes"] * 2
        assert await spread("", None) == [""] * 2
