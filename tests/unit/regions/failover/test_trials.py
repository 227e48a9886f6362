"""Readiness trials notice what a region cannot read or write, change nothing, and keep to their limits."""

from __future__ import annotations

import asyncio
import os
from dataclasses import dataclass, replace
from unittest.mock import AsyncMock, patch

import pytest

from dwd.base.errors import Unavailable
from dwd.base.ids import NodeId
from dwd.base.json_form import to_json
from dwd.meta.core.control.commands import CreateNamedKey, SetSetting
from dwd.net.keys import vault
from dwd.net.keys.data_keys import NAMED_PURPOSE
from dwd.objects.bodies import GivenBody
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import ObjectHeaders
from dwd.regions.failover.core.inventory import Inventory
from dwd.regions.failover.core.loss_findings import summarize_loss
from dwd.regions.failover.core.trial_results import (
    BUCKET_STALE_MS,
    DEPENDENCY_STALE_MS,
    BucketResult,
    Dependency,
    Gap,
    Result,
    Results,
    Stock,
    TrialReport,
    build_report,
    describe_age,
)
from dwd.regions.failover.messages import AskTrials
from dwd.regions.failover.trials import runner, samples, survey
from dwd.regions.failover.trials.settings import TRIAL_BUDGET
from dwd.regions.failover.unplanned import FenceKind
from dwd.regions.membership.ports import UNKNOWN_METHOD
from tests.support.fakes.meta_group import SHARD
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, federation
from tests.support.fakes.tier_node import ADMIN, TierNode, tier_node
from tests.support.fakes.vault import Vault

LARGE = os.urandom(300_000)
AWAY = Unavailable("remote.unreachable", "connection refused")


@dataclass
class Standby:
    site: TierNode

    def __post_init__(self):
        self.meta, self.context = self.site.node.meta, replace(self.site.node.context, blocks=self.site.store)

    async def put(self, key, body=LARGE, *, bucket="bkt", storage_class="", **more):
        headers = ObjectHeaders(storage_class=storage_class)
        await self.site.service.put(ADMIN, bucket, key, GivenBody(body), headers=headers, deadline=soon(), **more)

    async def archive(self, key):
        await self.put(key, storage_class="GLACIER")
        await self.site.settle()

    async def run(self, seconds=60, age_ms_max=0):
        """Uses a new runner each time, as if another node were asked."""
        trials = runner.TrialRunner(self.context, self.site.store, self.site.depots, node_name="n1")
        return await trials.run(seconds, age_ms_max)

    async def list_problems(self, bucket="bkt", **limits):
        return (await self.run(**limits)).list_problems(bucket)

    def dump_shard(self):
        def dump(reader):
            tables = ("objects", "versions", "tombstones", "blocks", "lists", "uploads", "gc", "bucket_blocks")
            return [list(reader.rows(f"SELECT * FROM {table}")) for table in tables]

        return self.meta._databases.readers(SHARD).run_in_transaction(dump)


@pytest.fixture
async def standby(tmp_path, monkeypatch):
    monkeypatch.setattr(survey, "_find_replicated_buckets", lambda meta: {row.name: row for row in meta.view.buckets()})
    monkeypatch.setattr(runner, "REPEAT_SECONDS", 60)
    monkeypatch.setattr("dwd.regions.failover.trials.store.HOUR_MS", 10**15)
    async with tier_node(tmp_path) as site:
        yield Standby(site)


async def test_healthy_region_has_no_gap_and_keeps_its_data_unchanged(standby):
    await standby.put("empty", b"")
    await standby.put("inline", b"x")
    await standby.put("secret", encryption=Encryption(mode=EncryptionMode.CUSTOMER_KEY, customer_key=b"k" * 32))
    await standby.put("sealed", encryption=Encryption(mode=EncryptionMode.CLUSTER))
    await standby.archive("cold")
    before = standby.dump_shard(), await standby.site.keys_there()
    standby.site.store.leftovers.take(1_000)
    with patch.object(samples, "GetObject", wraps=samples.GetObject) as reads:
        report = await standby.run()
    assert not report.gaps
    assert {call.kwargs["key"] for call in reads.call_args_list} > {"secret", "sealed", "cold"}
    assert (standby.dump_shard(), await standby.site.keys_there()) == before
    assert len(standby.site.store.leftovers), "the probe's fragments are queued for deletion"


async def test_tier_that_breaks_or_is_mended_is_noticed_at_once(standby):
    await standby.site.service.create_bucket(ADMIN, "warm", deadline=soon())
    await standby.archive("cold")
    assert not await standby.list_problems()
    standby.site.far.failure = AWAY
    report = await standby.run()
    assert "could not read from tier far/cold/blocks" in report.list_problems("bkt")[0]
    assert not report.list_problems("warm")
    standby.site.far.failure = None
    assert not await standby.list_problems(age_ms_max=10**9)


async def test_emptied_tier_is_noticed_although_no_sample_is_in_it(standby):
    await standby.archive("cold")
    for key in await standby.site.keys_there():
        await standby.site.there.delete(ADMIN, "cold", key, deadline=soon())
    with patch.object(runner, "TURN_VERSIONS_MAX", 0):
        assert "lists none of the blocks" in (await standby.list_problems())[0]


async def test_unreadable_sample_is_reported_until_it_is_gone(standby):
    await standby.archive("lost")
    (key,) = await standby.site.keys_there()
    await standby.site.there.delete(ADMIN, "cold", key, deadline=soon())
    await standby.archive("whole")
    with patch.object(samples.secrets, "choice", lambda rows: rows[0]):
        assert "sample of bkt" in (await standby.list_problems())[0]
    with patch.object(samples.secrets, "choice", lambda rows: rows[-1]):
        assert "'lost'" in (await standby.list_problems())[0]
        await standby.site.service.delete(ADMIN, "bkt", "lost", deadline=soon())
        assert not await standby.list_problems()


@pytest.mark.slow
async def test_hung_tier_gives_an_answer(standby):
    await standby.archive("cold")
    with patch.object(standby.site.depots, "list_names", lambda *_: asyncio.Event().wait()):
        assert any("tier" in each and "in time" in each for each in await standby.list_problems(seconds=4))


async def test_cached_key_does_not_hide_a_vault_that_refuses(standby):
    node = standby.site.node
    node.context.keys.vault = vault.VaultKeys(node.ring, CLOCK, node.context.tasks)
    with Vault() as server:
        transit = vault.Transit(address=server.endpoint, mount="transit", key="dwd", secret=server.key)
        wrapped = await vault.wrap(transit, os.urandom(32), cache_seconds=3_600)
        box = node.ring.for_purpose(NAMED_PURPOSE).seal(to_json(wrapped), context=b"pay")
        await node.meta.control(CreateNamedKey(name="pay", sealed_key=box), deadline=soon())
        await standby.put("card", encryption=Encryption(mode=EncryptionMode.NAMED_KEY, named_key="pay"))
        assert not await standby.list_problems()
        server.revoke()
        report = await standby.run()
        assert "could not fetch named key pay" in report.list_problems("bkt")[0]
        assert not report.vault_works_on
        server.revoked = False
        report = await standby.run()
        assert (report.gaps, report.vault_works_on) == ((), "n1")


async def test_region_with_too_few_writable_devices_has_a_gap(standby):
    cluster = standby.site.cluster
    devices = [device for node in (1, 2, 3) for device in cluster.devices_of(NodeId(node))]
    for device in devices:
        cluster.topology.set_writable(device, False)
    assert "could not write in profile" in (await standby.list_problems())[0]
    for device in devices:
        cluster.topology.set_writable(device, True)
    assert not await standby.list_problems()


async def test_requests_to_tiers_stay_within_the_budget(standby):
    await standby.archive("cold")
    far, depots = standby.site.far, standby.site.depots
    await standby.meta.control(SetSetting(name=TRIAL_BUDGET.name, value="0"), deadline=soon())
    with (
        patch.object(far, "open", wraps=far.open) as reads,
        patch.object(depots, "list_names", wraps=depots.list_names) as listings,
    ):
        assert "has not recently tried to read from tier" in (await standby.list_problems())[0]
        await standby.meta.control(SetSetting(name=TRIAL_BUDGET.name, value="9"), deadline=soon())
        reports = [await standby.run() for _ in range(6)]
    assert reads.call_count + listings.call_count == 9
    assert (reports[-1].gaps, reports[-1].is_budget_spent) == ((), True)


async def test_recent_successes_are_shared_and_not_repeated(standby):
    await standby.archive("cold")
    await standby.run()
    standby.site.far.failure = AWAY
    assert not await standby.list_problems(age_ms_max=10**9)


async def test_buckets_take_turns_and_are_unknown_until_then(standby):
    for name in ("one", "two"):
        await standby.site.service.create_bucket(ADMIN, name, deadline=soon())
        await standby.put("key", bucket=name)
    with patch.object(runner, "NEW_BUCKETS_SHARE", 0):
        assert await standby.list_problems("two") == ["has not recently read samples of one, two"]
    assert not (await standby.run()).gaps
    with patch.object(runner, "NEW_BUCKETS_SHARE", 0):
        await standby.put("first", bucket="bkt")
        assert [gap.buckets for gap in (await standby.run()).gaps] == [{"bkt"}]


async def test_turns_continue_through_a_bucket_and_wrap_around(standby):
    for key in "abc":
        await standby.put(key, b"x")
    with (
        patch.object(runner, "TURN_VERSIONS_MAX", 1),
        patch.object(samples, "GetObject", wraps=samples.GetObject) as reads,
    ):
        for _ in range(4):
            await standby.run()
    assert [call.kwargs["key"] for call in reads.call_args_list] == list("abca")


def test_old_success_is_a_gap_and_ages_are_stated():
    tier, stocks = Dependency(name="t", action="read", command=""), {"b": Stock(contents="1")}
    results = Results(dependencies={"t": Result(at_unix_ms=120_000)}, buckets={"b": BucketResult(contents="1")})
    report = build_report([tier], stocks, results, 125_000)
    assert describe_age("us", report) == "us last tried reads and writes 5 s ago, and some 2 min 5 s ago"
    assert len(build_report([tier], stocks, results, 2 * DEPENDENCY_STALE_MS).gaps) == 1
    assert len(build_report([tier], stocks, results, 2 * BUCKET_STALE_MS).gaps) == 2


async def test_gaps_decide_readiness_and_what_if_but_stop_no_failover(tmp_path):
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = (site.parts.failover.readiness for site in world.sites)
        eu.collect = us.collect = AsyncMock(return_value=Inventory(total_bytes=1_000, free_bytes=500))
        eu.trials.run = us.trials.run = AsyncMock(return_value=TrialReport(newest_ms=2_000, oldest_ms=2_000))

        async def judge():
            verdict = summarize_loss(*await eu.judge(["eu"]))
            return (await eu.check("eu")).is_ready, verdict.outcome, "\n".join(verdict.notes)

        is_ready, outcome, notes = await judge()
        assert (is_ready, outcome, "us last tried reads and writes 2 s ago" in notes) == (True, "serves", True)

        gap = Gap(problem="could not write", command="dwctl doctor", buckets=frozenset({BUCKET}), has_failed=True)
        us.trials.run = AsyncMock(return_value=TrialReport(gaps=(gap,)))
        assert (await judge())[:2] == (False, "unknown")
        us.trials.run = AsyncMock(side_effect=ValueError("a bug"))
        plan = await FenceKind(world.sites[1].parts.failover).plan({"region": "eu"}, force=True)
        assert "not ready: us has not reported its trials" in "\n".join(plan.estimates)

        def answer_as_release_1_4(_source, _target, request):
            if isinstance(request, AskTrials):
                raise Unavailable(UNKNOWN_METHOD, "unknown")
            return request

        world.wires.meddle = answer_as_release_1_4
        is_ready, outcome, notes = await judge()
        assert (is_ready, outcome, "its release cannot" in notes) == (True, "serves", True)
