"""Readiness trials notice what a region cannot read or write, change nothing, and keep to their limits."""

import asyncio
import itertools
import os
import re
from dataclasses import dataclass, replace
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock, patch

import pytest

from dwd.base.errors import Unavailable
from dwd.base.ids import NodeId
from dwd.base.json_form import to_json
from dwd.meta.core.control import rows as control_rows
from dwd.meta.core.control.commands import CreateNamedKey, SetBucketAtRest, SetSetting
from dwd.net.keys import vault
from dwd.net.keys.data_keys import NAMED_PURPOSE
from dwd.objects.bodies import GivenBody
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import ObjectHeaders
from dwd.regions.failover.core.facts import RegionFacts, Weakness
from dwd.regions.failover.core.inventory import Direction, Inventory
from dwd.regions.failover.core.loss_findings import find_trial_gaps, summarize_loss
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
from dwd.regions.failover.readiness import _Response
from dwd.regions.failover.trials import dependencies, runner, samples, survey, tier_blocks
from dwd.regions.failover.trials.budget import Purpose, divide_budget
from dwd.regions.failover.trials.settings import TRIAL_BUDGET
from dwd.regions.failover.unplanned import FenceKind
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

    async def add_vault_key(self, name, server):
        node = self.site.node
        node.context.keys.vault = node.context.keys.vault or vault.VaultKeys(node.ring, CLOCK, node.context.tasks)
        transit = vault.Transit(address=server.endpoint, mount="transit", key="dwd", secret=server.key)
        wrapped = await vault.wrap(transit, os.urandom(32), cache_seconds=3_600)
        box = node.ring.for_purpose(NAMED_PURPOSE).seal(to_json(wrapped), context=name.encode())
        await node.meta.control(CreateNamedKey(name=name, sealed_key=box), deadline=soon())
        return Encryption(mode=EncryptionMode.NAMED_KEY, named_key=name)

    def build_runner(self):
        return runner.TrialRunner(self.context, self.site.store, self.site.depots, node_name="n1")

    async def run(self, seconds=60, age_ms_max=0):
        """Uses a new runner each time, as if another node were asked."""
        return await self.build_runner().run(seconds, age_ms_max)

    def count_listings(self):
        return patch.object(self.site.depots, "list_names", wraps=self.site.depots.list_names)

    async def list_problems(self, bucket="bkt", **limits):
        return (await self.run(**limits)).list_problems(bucket)

    def dump_shard(self):
        def dump(reader):
            tables = ("objects", "versions", "tombstones", "blocks", "lists", "uploads", "gc", "bucket_blocks")
            return [list(reader.rows(f"SELECT * FROM {table}")) for table in tables]

        return self.meta._databases.readers(SHARD).run_in_transaction(dump)


@pytest.fixture
async def standby(tmp_path, monkeypatch):
    async def find_all_buckets(meta):
        return {row.name: row for row in meta.view.buckets()}

    monkeypatch.setattr(survey, "_find_replicated_buckets", find_all_buckets)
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
    assert not await standby.list_problems()


async def test_emptied_tier_is_noticed_although_no_sample_is_in_it(standby):
    await standby.archive("cold")
    for key in await standby.site.keys_there():
        await standby.site.there.delete(ADMIN, "cold", key, deadline=soon())
    with patch.object(runner, "TURN_VERSIONS_MAX", 0):
        assert "lists none of the blocks" in (await standby.list_problems())[0]


async def test_unreadable_sample_is_reported_until_it_is_gone(standby):
    await standby.archive("a-secret")
    (key,) = await standby.site.keys_there()
    await standby.site.there.delete(ADMIN, "cold", key, deadline=soon())
    await standby.archive("whole")
    with patch.object(samples.secrets, "choice", lambda rows: rows[0]):
        assert "sample of bkt" in (await standby.list_problems())[0]
    with patch.object(samples.secrets, "choice", lambda rows: rows[-1]):
        (problem,) = await standby.list_problems()
        assert ("an object in class GLACIER" in problem, "a-secret" in problem) == (True, False)
        await standby.site.service.delete(ADMIN, "bkt", "a-secret", deadline=soon())
        assert not await standby.list_problems()


@pytest.mark.slow
async def test_hung_tier_gives_an_answer(standby, monkeypatch):
    monkeypatch.setattr(runner, "FULL_ROUND_SECONDS", 4)
    await standby.archive("cold")
    with patch.object(standby.site.depots, "list_names", lambda *_: asyncio.Event().wait()):
        assert any("tier" in each and "in time" in each for each in await standby.list_problems(seconds=4))


async def test_cached_key_does_not_hide_a_vault_that_refuses(standby):
    with Vault() as server:
        await standby.put("card", encryption=await standby.add_vault_key("pay", server))
        assert not await standby.list_problems()
        server.revoke()
        report = await standby.run()
        assert "could not fetch named key pay" in report.list_problems("bkt")[0]
        assert not report.vault_works_on
        server.revoked = False
        report = await standby.run()
        assert (report.gaps, report.vault_works_on) == ((), "n1")


async def test_failed_key_affects_only_the_buckets_that_may_use_it(standby, monkeypatch):
    with Vault() as broken, Vault() as working:
        pay, mail = await standby.add_vault_key("pay", broken), await standby.add_vault_key("mail", working)
        for name in ("plain", "other", "empty", "default"):
            await standby.site.service.create_bucket(ADMIN, name, deadline=soon())
        at_rest = control_rows.AtRest(encryption=control_rows.Encryption.NAMED_KEY, named_key="pay")
        await standby.meta.control(SetBucketAtRest(name="default", at_rest=at_rest), deadline=soon())
        for bucket, key, encryption in (("bkt", "z", pay), ("other", "a", mail)):
            await standby.put(key, b"x", bucket=bucket, encryption=encryption)
        for bucket, key in itertools.product(("bkt", "plain"), "abc"):
            await standby.put(key, b"x", bucket=bucket)
        broken.revoke()
        report = await standby.run()
        assert [row.name for row in standby.meta.view.buckets() if report.list_problems(row.name)] == ["bkt", "default"]

        def judge(node):
            alert = Weakness(check="named_keys", problem="alert", command="", fails_requests=True, vault_of=node)
            facts = _Response(Inventory(facts=RegionFacts(), weaknesses=(alert,))).add_trials(report).facts
            return facts.outage, [name for name in ("plain", "other") if facts.trials.list_problems(name)]

        assert (judge("n1"), judge("n2")) == (("", []), ("", ["other"]))
        monkeypatch.setattr("dwd.regions.failover.trials.runner.SEARCHED_VERSIONS_MAX", 2)
        report = await standby.run()
        assert "could not search all of bkt, plain for objects under named key pay" in report.list_problems("plain")[0]
        assert not report.list_problems("other")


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
    assert reads.call_count + listings.call_count == 3
    assert (reports[-1].gaps, reports[-1].is_budget_spent) == ((), True)


async def test_checks_in_a_loop_leave_requests_for_new_buckets_and_the_schedule(standby):
    await standby.archive("cold")
    await standby.meta.control(SetSetting(name=TRIAL_BUDGET.name, value="24"), deadline=soon())
    for _ in range(12):
        await standby.run()
    await standby.site.service.create_bucket(ADMIN, "new", deadline=soon())
    await standby.put("key", bucket="new", storage_class="GLACIER")
    await standby.site.settle()
    assert not (await standby.run()).gaps
    standby.site.far.failure = AWAY
    with patch.object(runner, "OVERDUE_MS", 0):
        assert "could not read from tier" in (await standby.list_problems(age_ms_max=1))[0]


async def test_check_that_the_budget_refuses_says_what_is_not_fresh_and_how_old(standby):
    await standby.archive("cold")
    assert "not fresh" not in describe_age("us", await standby.run())
    await standby.meta.control(SetSetting(name=TRIAL_BUDGET.name, value="0"), deadline=soon())
    standby.site.far.failure = AWAY
    with patch.object(type(CLOCK), "unix_ms", return_value=CLOCK.unix_ms() + 185_000):
        report = await standby.run()
    assert re.search(
        r"not fresh: the budget of requests is spent, so it last tried to read from tier far/cold/blocks\S* 3 min "
        r"\d+ s ago, to read samples of bkt 3 min \d+ s ago$",
        describe_age("us", report),
    )
    (finding,) = find_trial_gaps(Direction(*[SimpleNamespace(name="us")] * 2), report)
    assert (finding.check, "3 min" in finding.problem) == ("freshness", True)


def test_checks_in_a_tight_loop_stay_fresh_for_the_whole_hour_within_the_budget():
    spent, tried_at = 0, []
    for second in range(3_600):
        wanted = {Purpose.REPEATED_DEPENDENCY: 2, Purpose.REPEATED_BUCKET: 1}
        granted = divide_budget(wanted, budget=3_000, spent=spent, per_round=2, elapsed=second / 3_600)
        spent += granted[Purpose.REPEATED_BUCKET]
        if granted[Purpose.REPEATED_DEPENDENCY] == 2:
            spent += 2
            tried_at.append(second)
    assert max(later - earlier for earlier, later in itertools.pairwise([*tried_at, 3_600])) <= 10
    assert spent <= 1_500


def test_only_overdue_dependencies_get_the_last_of_the_budget():
    def grant(purpose):
        return divide_budget({purpose: 10**6}, budget=3_000, spent=0, per_round=2, elapsed=1)[purpose]

    assert [grant(purpose) for purpose in Purpose] == [3_000, 1_875, 1_500, 2_250, 1_875, 750]
    wanted = {Purpose.OVERDUE_BUCKET: 10**6, Purpose.REPEATED_DEPENDENCY: 2}
    assert divide_budget(wanted, budget=3_000, spent=0, per_round=2, elapsed=1)[Purpose.REPEATED_DEPENDENCY] == 2


async def test_concurrent_askers_share_a_round_that_outlives_the_first(standby):
    await standby.archive("cold")
    trials = standby.build_runner()
    with standby.count_listings() as listings:
        first, *others = (standby.context.tasks.spawn(trials.run(60, 0), name="ask") for _ in range(4))
        await asyncio.sleep(0)
        first.cancel()
        assert [report.gaps for report in await asyncio.gather(*others)] == [()] * 3
    assert listings.call_count == 1


async def test_lasting_gap_is_retried_alone_and_not_by_every_asker(standby):
    await standby.archive("cold")
    standby.site.far.failure = AWAY
    trials = standby.build_runner()
    await trials.run(60, 0)
    with standby.count_listings() as listings, patch.object(dependencies, "Upload") as probes:
        with patch.object(samples, "GetObject") as reads:
            assert (await trials.run(60, 10**9)).has_failures
        assert (listings.call_count, reads.call_count) == (0, 0)
        standby.site.far.failure = None
        with patch.object(runner, "RETRY_MS", 0):
            assert not (await trials.run(60, 10**9)).gaps
        assert (listings.call_count, probes.call_count) == (1, 0)


async def test_skipped_sample_is_no_success(standby):
    await standby.archive("cold")
    standby.site.far.failure = AWAY
    assert "has not recently read samples of bkt" in await standby.list_problems()


@pytest.mark.slow
async def test_timeout_in_a_short_round_keeps_the_last_result(standby):
    await standby.archive("cold")
    await standby.run()

    async def hang(*_arguments, **_keywords):
        await asyncio.Event().wait()

    with patch.object(standby.site.far, "open", hang):
        assert not (await standby.run(seconds=2)).gaps
    assert not await standby.list_problems(age_ms_max=10**9)


async def test_tier_is_read_although_its_first_page_has_no_replicated_block(standby):
    await standby.archive("cold")
    others = AsyncMock(return_value=tuple(f"{number:032x}" for number in range(100)))
    with patch.object(standby.site.depots, "list_names", others):
        assert not await standby.list_problems()
        standby.site.far.failure = AWAY
        assert "could not read from tier" in (await standby.list_problems())[0]


async def test_bucket_is_read_in_a_tier_that_no_sampled_version_is_in(standby):
    await standby.put("a", b"x")
    await standby.archive("z")
    (key,) = await standby.site.keys_there()
    await standby.site.there.delete(ADMIN, "cold", key, deadline=soon())
    await standby.site.service.create_bucket(ADMIN, "whole", deadline=soon())
    await standby.put("key", bucket="whole", storage_class="GLACIER")
    await standby.site.settle()
    with patch.object(runner, "TURN_VERSIONS_MAX", 1):
        report = await standby.run()
    assert [(gap.buckets, gap.has_failed) for gap in report.gaps] == [({"bkt"}, True)]


async def test_search_for_a_rare_block_continues_and_stays_where_it_found_one(standby):
    for key in "abcd":
        await standby.put(key)
    await standby.archive("z")
    found = await survey.survey_buckets(standby.meta, CLOCK, deadline=soon())
    (scheme,) = found.tiers
    out_of_time = Mock(monotonic=Mock(side_effect=itertools.count(soon())))
    finder, keys = tier_blocks.TierBlockFinder(standby.meta, out_of_time), []
    with patch.object(tier_blocks, "QUERY_PAGE_MAX", 1):
        for _ in range(8):
            try:
                keys.append((await finder.find(found, "bkt", scheme, soon())).key)
            except tier_blocks.NotTriedError:
                keys.append("")
    assert keys == sorted(keys)
    assert keys[-2:] == ["z", "z"]


def test_key_is_removed_from_an_error():
    error = Unavailable("remote.unreachable", "cannot read bkt/a or 'a' at all")
    assert samples.describe_error(error, "a") == "cannot read bkt/KEY or KEY at all"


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
