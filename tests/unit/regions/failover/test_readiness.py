"""The comparison of regions finds what a survivor would lack, and says how to fix it."""

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock, patch

import pytest
from pydantic import SecretStr

from dwd.api.admin.kinds.handler import Entry, Secret
from dwd.base.errors import InvalidArgument, NotFound, Unavailable
from dwd.base.failovers import Failover, FailoverKind
from dwd.base.ids import ClusterId, RegionId
from dwd.base.regions import FederationConfig, Region, RegionState
from dwd.features.readiness.collection import digest_entry
from dwd.regions.accounts.messages import KeyState, KeyStates, OfferAccounts
from dwd.regions.failover.core import differences, obstacles
from dwd.regions.failover.core.health_matrix import Matrix
from dwd.regions.failover.core.inventory import NO_ANSWER, Direction, Inventory, limit_size
from dwd.regions.failover.core.reports import Arrears
from dwd.regions.failover.unplanned import FenceKind
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import USER, federation
from tests.support.regions.failover import hold_objects

EU, US, AP = (
    Region(number=RegionId(number), name=name, cluster=ClusterId(name), endpoints=(), authorities="")
    for number, name in enumerate(("eu", "us", "ap"), start=1)
)
TO_US = Direction(EU, US)
MINIO = "objects.minio_compatible"


def build(*keys: KeyState, **sections: dict[str, str]) -> Inventory:
    empty: dict[str, Any] = {name: {} for name in ("settings", "notifications", "backups", "alert_channels", "slos")}
    defaults = {MINIO: "off", "compliance.hipaa": "off", "scrub.period": "7"}
    return Inventory(
        keys=KeyStates(keys=keys), sections=empty | {"defaults": defaults} | sections, total_bytes=1_000, free_bytes=500
    )


def compare(source: Inventory, target: Inventory, direction: Direction = TO_US) -> list[str]:
    findings = differences.compare(direction, source, target, lambda bucket: bucket != "local")
    return [f"{'warning' if each.is_warning else 'advice'} {each.run_in}: {each.command}" for each in findings]


@pytest.mark.parametrize(
    ("source", "target", "expected"),
    [
        (build(KeyState(name="k")), build(), "warning us: dwctl keyring create k"),
        (build(KeyState(name="k", in_vault=True)), build(KeyState(name="k")), "warning us: dwctl keyring vault k"),
        (build(KeyState(name="k")), build(KeyState(name="k", enabled=False)), "warning eu: dwctl keyring disable k"),
        (build(alert_channels={"a": "1"}), build(), "warning us: dwctl alert channels add"),
        (build(), replace(build(alert_channels={"a": "1"}), unrouted_rules=("RegionDown",)), "warning us: dwctl alert"),
        (build(notifications={"b": "1", "local": "1"}), build(), "warning us: aws s3api"),
        (build(backups={"b/": ""}), build(backups={"b/logs": ""}), "warning us: dwctl backup policy set"),
        (build(settings={"compliance.hipaa": "on"}), build(), "warning us: dwctl compliance enable hipaa"),
        (build(), build(settings={f"{MINIO}@bucket/b": "on"}), f"warning eu: dwctl settings set {MINIO} on --bucket b"),
        (build(settings={"scrub.period": "3"}), build(), "advice us: dwctl settings set scrub.period 3"),
        (build(slos={"a": "1"}), build(slos={"a": "2"}), "advice us: dwctl apply"),
    ],
)
def test_each_difference_has_one_fix(source: Inventory, target: Inventory, expected: str) -> None:
    (finding,) = compare(source, target)
    assert finding.startswith(expected)
    assert not compare(source, source)


def test_node_setting_blocks_only_if_the_clients_of_the_source_can_rely_on_it() -> None:
    def with_values(domain: str, tick_ms: str) -> Inventory:
        return replace(build(settings={"s3.domain": domain, "raft.tick_ms": tick_ms}), noticed_settings=("s3.domain",))

    eu, us = with_values("s3.test", "100"), with_values("none", "50")
    assert [finding.split()[0] for finding in compare(eu, us)] == ["advice", "warning"]
    assert [finding.split()[0] for finding in compare(us, eu, Direction(US, EU))] == ["advice", "advice"]


@pytest.mark.parametrize(
    ("way", "target", "s3_url", "command"),
    [
        ("https://", {"http://": "works"}, "", "dwctl certificate set CHAIN KEY"),
        ("https://", {"http://": "works"}, "https://proxy.test", ""),
        ("https://a.test", {"https://": "works", "https://a.test": "expired"}, "", "dwctl certificate set CHAIN KEY"),
        ("http://", {"https://": "works"}, "", "dwctl config show --changed"),
        ("signed for eu", {"signed for us": "works"}, "", "dwctl config show --changed"),
        ("signed for eu", {"signed for any region": "works"}, "", ""),
    ],
)
def test_target_must_serve_each_way_that_works_in_the_source(way, target, s3_url, command) -> None:
    source = build(connections={way: "works", "http://broken.test": "the connection fails"})
    findings = compare(source, build(connections=target), Direction(EU, replace(US, s3_url=s3_url)))
    assert findings == ([f"warning us: {command}"] if command else [])


@pytest.mark.parametrize(
    ("wanted", "present", "urls", "expected"),
    [
        ("s3.test localhost", "other.test localhost", ("", ""), "warning"),
        ("s3.test", "", ("", ""), "warning"),
        ("s3.test localhost 10.0.0.1", "*.test 10.0.1.1", ("", ""), "advice"),
        ("s3.test localhost", "*.test", ("", ""), ""),
        ("s3.test n1.test", "s3.test us1.test", ("", ""), "advice"),
        ("s3.test n1.test", "n1.test", ("https://s3.test", "https://s3.test"), "warning"),
        ("eu.test", "us.test", ("https://eu.test", "https://us.test"), "advice"),
        ("10.0.0.1", "10.0.1.1", ("", ""), "advice"),
    ],
)
def test_certificate_of_the_target_needs_the_names_that_clients_keep(wanted, present, urls, expected) -> None:
    source, target = (build(certificate_names=dict.fromkeys(names.split(), "")) for names in (wanted, present))
    findings = compare(source, target, Direction(replace(EU, s3_url=urls[0]), replace(US, s3_url=urls[1])))
    assert findings == ([f"{expected} us: dwctl certificate set CHAIN KEY"] if expected else [])


@pytest.mark.parametrize(
    ("ports", "endpoint", "s3_url", "expected"),
    [
        ((7480,), "10.0.1.1:7410", "", ["warning"]),
        ((7480,), "10.0.0.1:7411", "", []),
        ((7480,), "10.0.1.1:7410", "https://balancer.test", []),
        ((7480, 9000), "10.0.1.1:7410", "", []),
        ((), "10.0.1.1:7410", "", []),
    ],
)
def test_other_port_blocks_unless_one_machine_or_a_url_explains_it(ports, endpoint, s3_url, expected) -> None:
    direction = Direction(replace(EU, endpoints=("10.0.0.1:7410",)), replace(US, endpoints=(endpoint,), s3_url=s3_url))
    findings = compare(replace(build(), s3_ports=(9000,)), replace(build(), s3_ports=ports), direction)
    assert [finding.split()[0] for finding in findings] == expected


def test_trial_without_an_answer_does_not_make_a_standby_ready() -> None:
    busy, plain = build(connections={"https://": NO_ANSWER}), build(connections={"http://": "works"})
    assert compare(busy, plain) == ["warning us: dwctl certificate set CHAIN KEY"]
    assert compare(build(connections={"https://": "works"}), busy) == ["warning us: dwctl status"]


def test_equivalent_configuration_is_no_finding() -> None:
    source = build(backups={"b/": ""}, settings={MINIO: "off", f"{MINIO}@bucket/local": "on", "later.setting": "1"})
    assert not compare(source, build(backups={"": ""}))


def test_the_states_of_replicated_keys_count_only_if_both_are_current() -> None:
    stale, current = (
        Inventory(keys=KeyStates(keys=(KeyState(name="k", enabled=enabled),), shared=True)) for enabled in (False, True)
    )
    assert not list(differences.compare(TO_US, stale, current, bool, is_stale=True))
    assert compare(stale, current) == ["warning us: dwctl keyring disable k"]


def test_both_directions_suggest_the_same_setting() -> None:
    eu, us = build(settings={"scrub.period": "3"}), build(settings={"scrub.period": "4"})
    assert compare(eu, us) == compare(us, eu, Direction(US, EU)) != []


def test_backlog_and_state_count_against_the_target() -> None:
    assert not list(obstacles.find_capacity_obstacles(TO_US, build(), build(), Arrears(bytes=300)))
    assert next(obstacles.find_capacity_obstacles(TO_US, build(), build(), Arrears(bytes=450))).is_warning
    findings = obstacles.find_replication_obstacles(
        Direction(EU, replace(US, state=RegionState.PAUSED)), Arrears(parked=1)
    )
    assert [(finding.check, finding.run_in) for finding in findings] == [("state", "us"), ("refused_changes", "eu")]


def test_the_hourly_limit_is_reported_until_it_ends() -> None:
    record = Failover(
        name="a", manner=FailoverKind.AUTOMATIC, source=EU.number, target=US.number, by="", reason="", began_unix_ms=0
    )
    config = FederationConfig(
        identity=EU.cluster, revision=1, regions=(EU, US, AP), failovers=(record,), auto_failover_seconds=30
    )
    assert "one an hour" in next(obstacles.find_auto_failover_issues(TO_US, config, None, 3_599_000)).problem
    assert not list(obstacles.find_auto_failover_issues(TO_US, config, None, 3_600_000))


def test_a_section_that_is_too_large_is_compared_as_a_whole() -> None:
    rules = {f"{number:063}": "1" for number in range(6_000)}
    limited = limit_size(build(notifications=rules))
    for target in (build(), limit_size(build(notifications=rules | {f"{0:063}": "2"}))):
        assert compare(limited, target) == ["warning us: dwctl export # compare with that of eu"]
    assert compare(build(notifications={"b": "1"}), limited)
    assert not compare(limited, limit_size(build(notifications=dict(reversed(rules.items())))))
    assert limited.sections.keys() == build().sections.keys() - {"notifications"}


def test_digests_do_not_depend_on_secrets() -> None:
    class Channel(Entry):
        vendor: str
        secret: Secret = None

    digests = [
        digest_entry(Channel(vendor=vendor, secret=SecretStr(secret)))
        for vendor, secret in (("a", "x"), ("a", "y"), ("b", "x"))
    ]
    assert digests[0] == digests[1] != digests[2]


@pytest.fixture
def backlog(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """Replaces the probes' measurement."""
    monkeypatch.setattr(Matrix, "find_backlog", measurement := Mock(return_value=Arrears()))
    return measurement


async def test_what_is_unknown_or_broken_is_not_ready_and_stops_no_failover(tmp_path: Path, backlog: Mock) -> None:
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = (site.parts.failover.readiness for site in world.sites)
        eu.collect = AsyncMock(return_value=build())
        us.collect = AsyncMock(side_effect=ValueError("an entry that its handler cannot read"))
        plan = await FenceKind(world.sites[1].parts.failover).plan({"region": "eu"}, force=True)
        assert "not ready: us has not reported" in "\n".join(plan.estimates)

        us.collect = AsyncMock(return_value=replace(build(), is_unavailable=True))
        backlog.return_value = None
        eu._facts = us._facts = None
        report = await us.check("eu", "us")
        assert {finding.check for finding in report.findings if finding.is_warning} == {"lag", "state"}
        assert [bucket.verdict.outcome for bucket in report.losses[0].buckets] == ["unknown"]


@pytest.mark.usefixtures("backlog")
async def test_the_plan_for_a_lost_region_uses_its_last_inventory(tmp_path: Path) -> None:
    async with federation(tmp_path, "eu", "us", "ap", witness="ap") as world:
        eu, us, ap = (site.parts.failover.readiness for site in world.sites)
        survivor = world.sites[1]
        eu.collect = us.collect = AsyncMock(return_value=build())
        assert (await us.check()).is_ready
        assert [finding.problem for finding in (await ap.check()).findings] == ["a witness cannot compare the regions"]
        for names, error in ((("eu", "eu"), InvalidArgument), (("ap", ""), InvalidArgument), (("mars", ""), NotFound)):
            with pytest.raises(error):
                await us.check(*names)

        eu.collect = AsyncMock(return_value=build(alert_channels={"pager": "1"}))
        await survivor.run_worker(us.name)
        assert us._read_gauge() == [(0, {"region": "eu"}), (1, {"region": "us"})]
        stored = survivor.meta.view.records("region-inventory/")
        eu.collect.return_value = replace(eu.collect.return_value, free_bytes=400)
        await survivor.run_worker(us.name)
        assert survivor.meta.view.records("region-inventory/") == stored

        world.wires.cut("eu", "us", "ap")
        assert not (await us.check("us", "eu")).is_ready
        plan = await FenceKind(survivor.parts.failover).plan({"region": "eu"}, force=False)
        assert "not ready: us has no alert channel" in "\n".join(plan.estimates)


@pytest.mark.usefixtures("backlog")
async def test_slow_check_does_not_replace_the_results_of_a_later_one(tmp_path: Path) -> None:
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = (site.parts.failover.readiness for site in world.sites)
        has_read, may_answer = asyncio.Event(), asyncio.Event()

        async def collect_slowly() -> Inventory:
            has_read.set()
            await may_answer.wait()
            return build()

        eu.collect, us.collect = collect_slowly, AsyncMock(return_value=build())
        async with asyncio.TaskGroup() as tasks:
            slow = tasks.create_task(us.check())
            await has_read.wait()
            eu.collect = AsyncMock(return_value=build(alert_channels={"pager": "1"}))
            assert not (await us.check()).is_ready
            may_answer.set()
        assert slow.result().is_ready
        assert us._read_gauge() == [(0, {"region": "eu"}), (1, {"region": "us"})]
        (stored,) = world.sites[1].meta.view.records("region-inventory/")
        assert b"pager" in stored.body


@pytest.mark.usefixtures("backlog")
async def test_slow_write_does_not_replace_the_inventory_of_a_later_check(tmp_path: Path, monkeypatch) -> None:
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = (site.parts.failover.readiness for site in world.sites)
        usual, changed = build(), build(alert_channels={"pager": "1"})
        eu.collect, us.collect = AsyncMock(side_effect=[usual, changed, usual]), AsyncMock(return_value=usual)
        await us.check()
        put, is_writing, may_write = us._stored.put, asyncio.Event(), asyncio.Event()

        async def put_slowly(name: str, inventory: Inventory) -> int:
            is_writing.set()
            await may_write.wait()
            return await put(name, inventory)

        monkeypatch.setattr(us._stored, "put", put_slowly)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(us.check())
            await is_writing.wait()
            await asyncio.wait([tasks.create_task(us.check())], timeout=0.3)  # it should wait for the write
            may_write.set()
        assert "pager" not in repr((await us._stored.find("eu")).value)


@pytest.mark.slow
async def test_readiness_measures_backlogs_accounts_and_the_majority_when_asked(tmp_path: Path) -> None:
    async with federation(tmp_path, "eu", "us", "ap", witness="ap") as world:
        eu, us, _ = world.sites
        for site in (eu, us):
            site.parts.failover.readiness.collect = AsyncMock(return_value=build())

        async def check() -> tuple[set[str], str]:
            with patch("dwd.regions.failover.facts_reader.MEASURE_SECONDS", 30):
                report = await us.parts.failover.readiness.check("eu", "us")
            warnings = {finding.check for finding in report.findings if finding.is_warning}
            return warnings, report.losses[0].buckets[0].verdict.outcome

        def hold_accounts(_source: str, _target: str, request: Any) -> Any:
            if isinstance(request, OfferAccounts):
                raise Unavailable("test.held", "held back")
            return request

        assert await check() == (set(), "serves")
        hold_objects(world, "eu")
        await eu.put("unsent", b"x")
        assert await check() == (set(), "lost")
        hold_objects(world)
        await world.converge()
        world.wires.meddle = hold_accounts
        await eu.objects.create_bucket(USER, "new", deadline=soon())
        world.wires.cut("us", "ap")
        assert await check() == ({"accounts", "buckets", "majority"}, "unknown")


def test_second_factor_that_a_failover_would_end_is_a_warning() -> None:
    def list_warnings(wanted: dict[str, str], present: dict[str, str]) -> list[str]:
        source = Inventory(sections={"second_factors": wanted})
        target = Inventory(sections={"second_factors": present})
        return [finding.problem for finding in differences.compare(TO_US, source, target, bool) if finding.is_warning]

    weak = dict.fromkeys(("operator/ann", "oidc/_ldap", "oidc/corp"), "none")
    strong = weak | {"operator/ann": "totp", "operator/bob": "totp", "oidc/_ldap/cy": "totp", "oidc/corp": "provider"}
    people, provider = list_warnings(strong, weak)
    assert [who in people for who in ("operator/ann", "oidc/_ldap/cy", "operator/bob")] == [True, True, False]
    assert provider == "eu requires a second factor from oidc/corp, but us does not"
    for wanted, present in ((strong, strong), (strong, {}), (weak, strong)):
        assert not list_warnings(wanted, present)
