"""In a federation under faults, a hold or a framework ends only by a change that has seen it, and then everywhere.

Each hold has a name of its own, and each framework is enabled once. So whoever releases one has seen it.
"""

import asyncio
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pytest

from dwd.base.formats.classification import DataClass, Hold
from dwd.base.formats.compliance import Framework
from dwd.base.regions import FederationConfig
from dwd.base.settings.frameworks import ENABLED
from dwd.features.compliance.classification.classifier import Classifier
from dwd.features.compliance.classification.core.changes import Selector
from dwd.meta.core.control.protections.stored import ENDED
from dwd.meta.core.control.replication.federation_config import encode_charter
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit
from tests.sim.regions.clients import Clients, pick
from tests.sim.regions.history import History
from tests.sim.regions.links import LATE_SECONDS_MAX, Wan
from tests.sim.regions.nemesis import Nemesis
from tests.sim.regions.report import Report
from tests.sim.regions.settle import settle
from tests.sim.regions.site import Site
from tests.sim.regions.world import SHARDS, NumberedTask, all_regions
from tests.support.fakes.regions import USER
from tests.support.fakes.virtual_time import SeededRng, run_mortally

BUCKETS = ("one", "two")
STEPS = 150
EVENTS = "SELECT text FROM events WHERE kind = ?"


class Operators:
    """`begun` and `ended` were acknowledged. Somebody has asked to end those in `ending`."""

    def __init__(self, rng: SeededRng) -> None:
        self._rng = rng
        self._switches = [ENABLED[one].key(bucket=bucket) for one in Framework for bucket in ("", *BUCKETS)]
        self.begun, self.ending, self.ended = set[str](), set[str](), set[str]()

    async def create(self, site: Site, bucket: str) -> None:
        await site.objects.create_bucket(USER, bucket, deadline=site.soon())

    async def delete(self, site: Site, bucket: str) -> None:
        await site.objects.delete_bucket(USER, bucket, deadline=site.soon())

    async def label(self, site: Site, bucket: str) -> None:
        await Classifier(site.context).set_label(bucket, Selector(), pick(self._rng, [DataClass.PHI, None]), lower=True)

    async def place(self, site: Site, bucket: str) -> None:
        bucket = pick(self._rng, [bucket, ""])
        hold = Hold(name=self._rng.token_bytes(4).hex(), data_class=DataClass.PHI, everywhere=not bucket)
        await Classifier(site.context).place_hold(bucket, hold)
        self.begun.add(hold.name)

    async def enable(self, site: Site, _bucket: str) -> None:
        if self._switches:
            key = self._switches.pop(self._rng.below(len(self._switches)))
            await self._switch(site, key, "on")
            self.begun.add(key)

    async def end(self, site: Site, _bucket: str) -> None:
        if known := sorted(await protections_of(site)):
            self.ending.add(name := pick(self._rng, known))
            await (self._switch(site, name, "") if "." in name else Classifier(site.context).release_hold(name))
            self.ended.add(name)

    async def _switch(self, site: Site, key: str, value: str) -> None:
        await site.meta.control(ChangeSettings(edits=(SettingEdit(key=key, value=value),), by=""), deadline=site.soon())


async def protections_of(site: Site) -> set[str]:
    """A bucket's hold counts only while the bucket has its class."""
    classifier = Classifier(site.context)
    own = (one.holds for one in (await classifier.read_classifications()).values() if one.labels)
    holds = {one.name for some in (*own, (await classifier.read_cluster_rules()).holds) for one in some}
    return holds | {key for (key,) in site.rows("SELECT name FROM settings WHERE name LIKE 'compl%'", control=True)}


async def live(wan: Wan, root: Path) -> None:
    asyncio.get_running_loop().set_task_factory(partial(NumberedTask, []))
    sites = [Site(region, SHARDS[region.name], root / region.name, wan) for region in all_regions()]
    storing, operators = [one for one in sites if not one.region.witness], Operators(wan.rng)
    try:
        charter = encode_charter(FederationConfig(identity=sites[0].region.cluster, revision=1, regions=all_regions()))
        for site in sites:
            await site.initialise()
            await site.parts.paxos.learn(charter, deadline=site.soon())
        for bucket in BUCKETS:
            await operators.create(sites[0], bucket)
            await Classifier(sites[0].context).set_label(bucket, Selector(), DataClass.PHI, lower=False)
        nemesis, clients = Nemesis(wan, sites), Clients(wan.rng, History(wan.report), narrow=False)
        verbs = [operators.create, operators.delete, operators.label, operators.place, operators.enable, operators.end]
        for _ in range(STEPS):
            if not wan.rng.below(12):
                nemesis.strike()
            if (site := pick(wan.rng, storing)).up:
                site.spawn(clients.attempt(site, pick(wan.rng, verbs), pick(wan.rng, BUCKETS)))
            await asyncio.sleep(wan.rng.uniform(0, 0.2))
        wan.weather.clear()
        await asyncio.sleep(LATE_SECONDS_MAX)
        assert await settle(sites) in {"", "the accounts differ"}  # two buckets of one name may wait for an operator
        await judge(storing, operators)
    finally:
        for site in sites:
            site.crash()


async def judge(sites: list[Site], operators: Operators) -> None:
    (found,) = {frozenset(await protections_of(site)) for site in sites}
    assert operators.begun - operators.ending <= found
    assert operators.ended
    assert not operators.ended & found
    texts = [text for site in sites for (text,) in site.rows(EVENTS, ENDED, control=True)]
    told = {text.split()[2] for text in texts if text.startswith("The hold ")}
    assert {name for name in operators.ended if "." not in name} <= told <= operators.ending


@pytest.mark.parametrize(
    "seed",
    [pytest.param(1, marks=pytest.mark.slow), *(pytest.param(n, marks=pytest.mark.campaign) for n in range(2, 13))],
)
def test_protection_ends_only_by_a_change_that_has_seen_it(seed: int, tmp_path: Path) -> None:
    report = Report()
    with patch("dwd.node.regions.webhooks"), patch("dwd.meta.core.control.replication.accounts.PAGE_ACCOUNTS", 1):
        run_mortally(live(Wan(SeededRng(seed), report), tmp_path))
    assert not report.message
