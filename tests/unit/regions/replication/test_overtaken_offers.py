"""An offer that is still under way when its version's tombstone is collected brings nothing back."""

from dataclasses import replace

from dwd.base.ids import Stamp
from dwd.base.units import DAY_MS
from dwd.regions.replication import horizon_check
from dwd.regions.replication.messages import Offer
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import federation


async def test_late_offer_of_an_edited_version_is_refused_when_its_sender_has_deleted_it(tmp_path, monkeypatch):
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = world.sites
        await us.put("k", b"deleted")
        await world.converge()
        offers = (
            request for source, _, request in world.wires.carried if isinstance(request, Offer) and source == "us"
        )
        offer = next(each for each in offers if any(version.content for version in each.versions))
        await eu.delete("k")
        await world.converge()
        assert await eu.collect_tombstones() == 1
        monkeypatch.setattr(horizon_check, "DOUBT_MS", -DAY_MS)
        edited = tuple(replace(version, vouched=Stamp(version.vouched + (DAY_MS << 16))) for version in offer.versions)
        await us.parts.links.ask(eu.region, replace(offer, versions=edited), deadline=soon())
        assert not eu.rows("SELECT 1 FROM entries")
