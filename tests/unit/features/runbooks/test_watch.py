"""Scheduled dry runs of stored runbooks, on real metadata."""

from types import SimpleNamespace

import pytest

from dwd.base.ids import RegionId
from dwd.base.regions import Federation, FederationConfig, Region
from dwd.features.backup.catalogue.entries import POLICY_KIND, REPO_KIND
from dwd.features.runbooks import watch
from dwd.features.runbooks.wiring import build_workers
from dwd.meta.core.control.commands import CreateUser, DeleteUser
from dwd.meta.core.control.records.commands import ListRecords, SetRecord
from dwd.meta.view import ControlView
from dwd.objects.service import ObjectService
from dwd.pb.admin.v1 import runbooks_pb2 as pb
from dwd.runtime.worker import Progress
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.proofs import proves
from tests.support.fakes.regions import USER
from tests.support.features.alerts import alerts  # noqa: F401
from tests.unit.features.runbooks.harness import mark, open_harness

LATER = "{ask: Go on}"


class Store:
    def __init__(self, harness, monkeypatch):
        self.harness, self._monkeypatch, self.hooks = harness, monkeypatch, {"chat"}
        harness.context.regions = SimpleNamespace(webhooks=lambda name: object() if name in self.hooks else None)
        (self.worker,) = build_workers(harness.context)

    async def put(self, steps, parameters="{}"):
        return await self.put_source(f"name: ours\nparameters: {parameters}\nsteps: {steps}")

    async def put_source(self, source):
        await self.harness.call("ann", "Runbooks/PutRunbook", pb.PutRunbookRequest(name="ours", source=source))
        return await self.check()

    async def check(self):
        while await self.worker.work() is Progress.BUSY:
            continue
        return (await self.harness.call("ida", "Runbooks/LintRunbook", pb.RunbookChoice(name="ours"))).last_check

    async def check_when_due(self):
        with self._monkeypatch.context() as later:
            later.setattr(watch, "EVERY_MS", 0)
            later.setattr(watch, "BROKEN_EVERY_MS", 0)
            assert await self.worker.work() is Progress.BUSY
        return await self.check()

    async def control(self, command):
        await self.harness.meta.control(command, deadline=soon())

    def federate(self, *names):
        regions = tuple(
            Region(number=RegionId(number), name=name, priority=1, cluster=name, endpoints=(), authorities="")
            for number, name in enumerate(names, start=1)
        )
        federation = Federation(own=regions[0], charter=FederationConfig(identity="f", revision=1, regions=regions))
        self._monkeypatch.setattr(ControlView, "federation", lambda _: federation)


@pytest.fixture
async def store(tmp_path, monkeypatch):
    async with open_harness(tmp_path / "node") as harness:
        yield Store(harness, monkeypatch)


@proves("RunbookBroken")
async def test_alert_fires_while_a_named_bucket_is_gone(alerts, store):  # noqa: F811
    objects = ObjectService(store.harness.parts.objects)
    await objects.create_bucket(USER, "ledger", deadline=soon())
    assert not (
        await store.put(f"[{LATER}, {{id: look, check: Admin/ListObjects, with: {{bucket: ledger}}}}]")
    ).problems
    await alerts.is_quiet("RunbookBroken")
    await objects.delete_bucket(USER, "ledger", deadline=soon())
    assert not (await store.check()).problems, "it is not due yet"
    assert (await store.check_when_due()).problems == ["look: bucket 'ledger' no longer exists"]
    assert (await alerts.fires("RunbookBroken")).labels == (("runbook", "ours"),)
    await objects.create_bucket(USER, "ledger", deadline=soon())
    await store.check_when_due()
    await alerts.resolves("RunbookBroken")


@pytest.mark.parametrize("place", ["{STEP}", "{{if: 'false', steps: [{STEP}]}}", "{{ask: Sure, undo: [{STEP}]}}"])
@pytest.mark.parametrize(("field", "kind"), [("policy", POLICY_KIND), ("repo", REPO_KIND)])
async def test_removed_record_is_noticed_wherever_the_step_is(store, place, field, kind):
    await store.control(SetRecord(path=f"{kind}/nightly", body=b"{}"))
    step = f"{{id: use, do: scrub, with: {{{field}: '${{{{ params.name }}}}', other: '${{{{ params.n }}}}'}}}}"
    first = await store.put(f"[{place.format(STEP=step)}]", "{name: {default: nightly}, n: {required: true}}")
    assert not first.problems
    await store.control(SetRecord(path=f"{kind}/nightly", body=b""))
    (problem,) = (await store.check_when_due()).problems
    assert "'nightly' no longer exists" in problem
    assert (await store.check_when_due()).problems == [problem]


async def test_removed_webhook_region_and_user_are_noticed(store):
    store.federate("eu", "us", "ap")
    await store.control(CreateUser(name="kim"))
    uses = "{id: move, do: region.drain, with: {to: ap}}, {id: key, do: Admin/CreateAccessKey, with: {user: kim}}"
    assert not (await store.put(f"[{uses}, {{id: tell, notify: hi, to: chat, optional: true}}]")).problems
    store.federate("eu", "us")
    store.hooks.clear()
    await store.control(DeleteUser(name="kim"))
    assert sorted(line.split(":")[0] for line in (await store.check_when_due()).problems) == ["key", "move", "tell"]


async def test_region_that_was_gone_before_the_first_check_is_a_problem(store):
    store.federate("eu", "us")
    steps = "[{if: 'false', steps: [{id: move, do: region.failover, with: {to: ap}}]}]"
    assert (await store.put(steps)).problems == ["move: region 'ap' does not exist; see `dwctl region list`"]


@pytest.mark.parametrize(
    ("step", "kind"),
    [
        ("do: bucket.empty, with: {bucket: gone}", "bucket"),
        ("do: bucket.copy, with: {from: gone/a, to: '${{ params.n }}'}", "bucket"),
        ("do: Admin/DeleteBucket, with: {name: gone}", "bucket"),
        ("do: node.drain, with: {node: gone}", "node"),
        ("do: failover.leader, with: {group: control, to: gone}", "node"),
        ("do: shard.move, with: {shard: '1', from: gone}", "node"),
        ("do: region.drain, with: {region: gone}", "region"),
        ("do: Failovers/UndrainRegion, with: {name: gone}", "region"),
        ("do: upgrade.regions, with: {regions: 'eu,gone'}", "region"),
        ("check: Jobs/PlanJob, with: {kind: region.fence, arguments: {region: gone}}", "region"),
        ("do: backup.run, with: {policy: gone}", "backup policy"),
    ],
)
async def test_name_that_was_gone_before_the_first_check_is_a_problem(store, step, kind):
    store.federate("eu", "us", "ap")
    other_kind = "{do: Admin/CreateUser, with: {name: gone}}"
    result = await store.put(f"[{other_kind}, {{if: 'false', steps: [{{id: use, {step}}}]}}]", "{n: {required: true}}")
    assert [line.partition(";")[0] for line in result.problems] == [f"use: {kind} 'gone' does not exist"]


@pytest.mark.parametrize(
    "steps",
    [
        "{do: Admin/CreateBucket, with: {name: new}}, {do: bucket.empty, with: {bucket: new}}",
        "{do: backup.restore, with: {bucket: new}}, {do: bucket.empty, with: {bucket: new}}",
        "{do: backup.restore, with: {bucket: old, to_bucket: new}}, {do: bucket.empty, with: {bucket: new}}",
        "{do: trash.restore, with: {bucket: new}}, {do: bucket.empty, with: {bucket: new}}",
        "{do: Backups/SetBackupPolicy, with: {name: new}}, {do: backup.run, with: {policy: new}}",
        "{do: Remotes/SetRemote, with: {name: new, region: us-east-1}}, {notify: hi, to: new/path}",
        "{do: Admin/CreateAccessKey, with: {policy: '{}'}}",
        "{check: Admin/ListBuckets}, {do: backup.restore, with: {policy: old}}",
    ],
)
async def test_name_that_the_runbook_creates_or_that_need_not_exist_is_no_problem(store, steps):
    assert not (await store.put(f"[{{if: 'false', steps: [{steps}]}}]")).problems
    if "restore" not in steps and "run" not in steps:  # those plans need a repository or a trash
        assert not (await store.put(f"[{steps}]")).problems


async def test_name_that_an_earlier_script_mentions_is_reported_as_not_checked(store):
    script, use = "{run: dwctl bucket create new}", "{id: use, do: bucket.empty, with: {bucket: new}}"
    result = await store.put(f"[{script}, {use}]")
    assert not result.problems
    assert "use: bucket 'new' does not exist, but an earlier step may create it" in result.unchecked
    assert (await store.put(f"[{use}, {script}]")).problems


@pytest.mark.parametrize("kind", ["bucket.empty", "trash.purge"])
async def test_plan_that_counts_objects_is_not_made(store, kind):
    await ObjectService(store.harness.parts.objects).create_bucket(USER, "ledger", deadline=soon())
    result = await store.put(
        f"[{{id: count, check: Jobs/PlanJob, with: {{kind: {kind}, arguments: {{bucket: ledger}}}}}}]"
    )
    assert result.unchecked == ["count: cannot be tried now: it needs an operator's permissions"]


async def test_unforced_fence_is_a_problem_once_the_witness_is_gone(store):
    store.federate("eu", "us", "witness")
    assert not (await store.put(f"[{LATER}, {{do: region.fence, with: {{region: eu}}}}]")).problems
    store.federate("eu", "us")
    assert "no majority" in (await store.check_when_due()).problems[0]


async def test_name_that_a_check_looks_for_must_be_listed(store):
    check = "[{{id: who, check: Admin/ListUsers, expect: \"result.users.exists(u, u.name == 'kim' && {})\"}}]"
    await store.control(CreateUser(name="kim"))
    result = await store.put(check.format("false"))
    assert (result.problems, "does not pass now" in result.unchecked[0]) == ([], True)
    await store.control(DeleteUser(name="kim"))
    assert (await store.check_when_due()).problems == ["who: Admin/ListUsers does not list 'kim'"]


async def test_nothing_is_changed_and_what_was_not_checked_is_said(store):
    steps = f"[{mark('made', 'id: mint')}, {{id: sh, run: 'exit 1'}}, {{id: job, do: scrub}}, NEEDY, PRIVATE]"
    steps = steps.replace("NEEDY", "{id: needy, do: scrub, with: {node: '${{ params.node }}'}}")
    steps = steps.replace("PRIVATE", "{id: private, check: Admin/StatObject, with: {bucket: ledger, key: k}}")
    await ObjectService(store.harness.parts.objects).create_bucket(USER, "ledger", deadline=soon())
    result = await store.put(steps, "{node: {required: true}}")
    assert not result.problems
    assert result.unchecked == [
        "mint: Tokens/CreateToken changes something, so only its request was validated",
        "sh: scripts are never run",
        "needy: needs the parameter node",
        "private: cannot be tried now: it needs an operator's permissions",
    ]
    assert not await store.harness.tokens()
    assert not (await store.harness.jobs.page(over=True, limit=9, deadline=soon())).jobs
    assert not (await store.harness.call("ida", "Runbooks/ListRunbookRuns", pb.ListRunbookRunsRequest())).runs


async def test_result_is_listed_and_goes_with_its_runbook(store):
    await store.put("[{wait: 1s}]")
    listed = (await store.harness.call("ida", "Runbooks/ListRunbooks", pb.ListRunbooksRequest())).runbooks
    assert [(one.name, one.last_check.unix_ms > 0) for one in listed if one.is_stored] == [("ours", True)]
    await store.harness.call("ann", "Runbooks/RemoveRunbook", pb.RemoveRunbookRequest(name="ours"))
    await store.worker.work()
    assert not (await store.harness.meta.read(ListRecords(prefix="runbook."), deadline=soon())).records
