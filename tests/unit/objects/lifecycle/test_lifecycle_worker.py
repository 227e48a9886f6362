"""Rules carried out on the real service: day after day, page after page, whoever dies on the way."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, patch

import pytest

from dwd.base.errors import NotFound, Unavailable
from dwd.base.units import DAY_MS
from dwd.base.versions import Versioning
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.shard.commands import DueBlocks
from dwd.meta.restore_targets import ALL_BUCKETS, RestoreTargets
from dwd.objects.core.lifecycle_rules import LIFECYCLE, Filter, Move, Rule, Rules, Tag, When, encode_rules
from dwd.objects.lifecycle import scanner, worker
from dwd.objects.lifecycle.core.rounds import BucketRounds
from dwd.objects.lifecycle.scanner import version_facts
from dwd.objects.lifecycle.worker import LifecycleWorker
from dwd.objects.values import (
    CompletedPart,
    ObjectHeaders,
    PartInfo,
    VersionRequest,
)
from dwd.runtime.worker import Progress
from tests.support.fakes.meta_nodes import SHARD, soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.features.classification import hold, label
from tests.support.objects.bodies import BytesBody
from tests.support.objects.lifecycle import ADMIN, LaterClock, finish, keys, put, rule, with_bucket


class DyingClient:
    """A client whose node dies at one of its commands: right before it, or right after."""

    def __init__(self, meta: Any, at: int, *, after: bool) -> None:
        self._meta, self._left, self._after = meta, at, after

    def __getattr__(self, name: str) -> Any:
        return getattr(self._meta, name)

    async def shard(self, *arguments: Any, **more: Any) -> Any:
        self._left -= 1
        if self._left < 0 and not self._after:
            raise Unavailable("test.died", "the node died")
        receipt = await self._meta.shard(*arguments, **more)
        if self._left < 0:
            raise Unavailable("test.died", "the node died")
        return receipt


class SleepingClient:
    """A client whose node sleeps before one of its commands while clients make changes, sends it when it wakes, and
    then dies.
    """

    def __init__(self, meta: Any, at: int, meanwhile: Callable[[], Awaitable[None]]) -> None:
        self._meta, self._left, self._meanwhile = meta, at, meanwhile

    def __getattr__(self, name: str) -> Any:
        return getattr(self._meta, name)

    async def shard(self, *arguments: Any, **more: Any) -> Any:
        self._left -= 1
        if self._left >= 0:
            return await self._meta.shard(*arguments, **more)
        await self._meanwhile()
        with suppress(NotFound):  # as for an upload that was completed meanwhile
            await self._meta.shard(*arguments, **more)
        raise Unavailable("test.died", "the node died")


class CutOffClient:
    """A client whose node hears nothing of control any more once it sent so many commands."""

    def __init__(self, meta: Any, after: int = 0) -> None:
        self._meta, self.freshness, self._left = meta, self, after

    def __getattr__(self, name: str) -> Any:
        return getattr(self._meta, name)

    async def shard(self, *arguments: Any, **more: Any) -> Any:
        self._left -= 1
        return await self._meta.shard(*arguments, **more)

    async def ensure(self) -> None:
        if self._left <= 0:
            raise Unavailable("meta.control_stale", "this node's control group replica is too old to go by")


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[ObjectNode]:
    async with with_bucket(tmp_path) as found:
        yield found


async def versions(node: ObjectNode) -> list[tuple[str, bool]]:
    page = await node.service.list_versions(ADMIN, VersionRequest(bucket="bkt"), deadline=soon())
    return [(one.object.key, one.marker) for one in page.versions]


@pytest.fixture
def clock() -> LaterClock:
    return LaterClock()


async def test_objects_expire_by_the_rule_of_their_prefix_and_tags(node: ObjectNode, clock: LaterClock) -> None:
    for key in ("logs/a", "logs/b", "other"):
        await put(node, key)
    await put(node, "logs/kept", tags={"keep": "no"})
    await put(node, "tagged", tags={"gone": "soon"})
    await rule(
        node,
        Rule(id="logs", filter=Filter(prefix="logs/", smaller_than=9), expires=When(days=2)),
        Rule(id="tag", filter=Filter(tags=(Tag(key="gone", value="soon"),)), expires=When(days=2)),
    )
    carrying = LifecycleWorker(meta=node.meta, clock=clock)
    await finish(carrying)
    assert len(await keys(node)) == 5
    clock.days = 3
    await finish(carrying)
    assert await keys(node) == ["other"]


async def test_only_tagged_objects_are_judged_when_every_rule_wants_a_tag(node: ObjectNode, clock: LaterClock) -> None:
    tags = {"a": {"größe": 'a "b"/c'}, "b": {"x": "1", "gone": ""}, "c": {"gone": "never"}, "d": {}}
    for key, some in tags.items():
        await put(node, key, tags=some)
    wanted = (Tag(key="größe", value='a "b"/c'), Tag(key="gone", value=""))
    await rule(node, *(Rule(id=tag.key, filter=Filter(tags=(tag,)), expires=When(days=2)) for tag in wanted))
    clock.days = 3
    with patch("dwd.objects.lifecycle.scanner.version_facts", wraps=version_facts) as judged:
        await finish(LifecycleWorker(meta=node.meta, clock=clock))
    assert await keys(node) == ["c", "d"]
    assert judged.call_count == 2


async def test_rule_of_more_days_than_have_ever_passed_holds_no_other_up(node: ObjectNode, clock: LaterClock) -> None:
    for key in ("a", "b"):
        await put(node, key)
    never = Rule(id="never", filter=Filter(prefix="a"), expires=When(days=2**31 - 1))
    await rule(node, never, Rule(id="soon", filter=Filter(prefix="b"), expires=When(days=1)))
    clock.days = 3
    await finish(LifecycleWorker(meta=node.meta, clock=clock))
    assert await keys(node) == ["a"]


async def test_version_stays_when_its_data_class_is_on_hold(node: ObjectNode, clock: LaterClock) -> None:
    await label(node, "phi", "phi/")
    await hold(node, "phi")
    for key in 2 * ("phi/a", "other"):
        await put(node, key)
    await rule(node, Rule(id="r", noncurrent_days=1))
    clock.days = 3
    await finish(LifecycleWorker(meta=node.meta, clock=clock))
    assert await versions(node) == [("other", False), ("phi/a", False), ("phi/a", False)]


async def test_version_is_hidden_then_deleted_and_its_marker_swept(node: ObjectNode, clock: LaterClock) -> None:
    await node.service.set_versioning(ADMIN, "bkt", Versioning.ENABLED, deadline=soon())
    await put(node, "k")
    await rule(node, Rule(id="r", expires=When(days=1), noncurrent_days=2))
    carrying = LifecycleWorker(meta=node.meta, clock=clock)
    clock.days = 2
    await finish(carrying)
    assert await versions(node) == [("k", True), ("k", False)]
    clock.days = 4
    await finish(carrying)
    assert await versions(node) == [("k", True)]
    clock.days = 5
    await finish(carrying)
    assert await versions(node) == []


async def test_all_old_versions_of_a_key_go_in_one_pass(node: ObjectNode, clock: LaterClock) -> None:
    await node.service.set_versioning(ADMIN, "bkt", Versioning.ENABLED, deadline=soon())
    for _ in range(5):
        await put(node, "k")
    await rule(node, Rule(id="r", noncurrent_days=1))
    clock.days = 3
    await finish(LifecycleWorker(meta=node.meta, clock=clock))
    assert await versions(node) == [("k", False)]


async def test_upload_that_is_never_completed_is_given_up(node: ObjectNode, clock: LaterClock) -> None:
    for key in ("tmp/a", "b"):
        await node.service.create_upload(
            ADMIN, "bkt", key, headers=ObjectHeaders(), checksum_kind=None, deadline=soon()
        )
    await rule(node, Rule(id="r", filter=Filter(prefix="tmp/"), abort_days=1))
    clock.days = 2
    await finish(LifecycleWorker(meta=node.meta, clock=clock))
    page = await node.service.list_uploads(ADMIN, "bkt", deadline=soon())
    assert [one.key for one in page.uploads] == ["b"]


async def test_object_moves_to_another_class_with_its_blocks_to_follow(node: ObjectNode, clock: LaterClock) -> None:
    await put(node, "large", b"x" * 100_000, user={"a": "b"})
    await put(node, "small")
    await rule(node, Rule(id="r", moves=(Move(when=When(days=1), storage_class="GLACIER"),)))
    clock.days = 2
    carrying = LifecycleWorker(meta=node.meta, clock=clock)
    await finish(carrying)
    for key, said in (("large", {"a": "b"}), ("small", {})):
        found = await node.service.head(ADMIN, "bkt", key, deadline=soon())
        assert (found.headers.storage_class, found.headers.user) == ("GLACIER", said)
    due = await node.meta.read_group(SHARD, DueBlocks(), deadline=soon())
    assert [(one.key, one.storage_class) for one in due.blocks] == [("large", "GLACIER")]


async def test_nothing_is_looked_at_where_no_bucket_has_rules(
    node: ObjectNode, clock: LaterClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    await put(node, "k")

    async def refuse(*_: Any, **__: Any) -> None:
        raise AssertionError("nobody has rules")

    monkeypatch.setattr(node.meta, "read_group", refuse)
    assert await LifecycleWorker(meta=node.meta, clock=clock).work() is Progress.IDLE


async def test_nothing_is_deleted_by_rules_that_may_be_withdrawn(node: ObjectNode, clock: LaterClock) -> None:
    await put(node, "k")
    cut_off: Any = CutOffClient(node.meta)
    assert await LifecycleWorker(meta=cut_off, clock=clock).work() is Progress.IDLE, "nobody has rules"
    await rule(node, Rule(id="r", expires=When(days=1)))
    clock.days = 2
    with pytest.raises(Unavailable, match="too old"):
        await finish(LifecycleWorker(meta=cut_off, clock=clock))
    assert await keys(node) == ["k"]


async def test_rest_of_a_page_stays_when_its_rules_change_or_may_have(
    node: ObjectNode, clock: LaterClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dwd.meta.core.shard.batches.BATCH_MAX", 1)
    for key in "abc":
        await put(node, key)
    await rule(node, Rule(id="r", expires=When(days=1)))
    clock.days = 2
    cut_off: Any = CutOffClient(node.meta, after=1)
    with pytest.raises(Unavailable, match="too old"):
        await LifecycleWorker(meta=cut_off, clock=clock).work()
    assert await keys(node) == ["a", "b"]
    send = node.meta.shard

    async def withdraw(*arguments: Any, **more: Any) -> Any:
        receipt = await send(*arguments, **more)
        await rule(node, Rule(id="r", expires=When(days=9)))
        return receipt

    monkeypatch.setattr(node.meta, "shard", withdraw)
    await finish(LifecycleWorker(meta=node.meta, clock=clock))
    assert await keys(node) == ["a"]


async def test_pass_goes_on_from_where_the_leader_before_stood(
    node: ObjectNode, clock: LaterClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(scanner, "PAGE", 3)
    monkeypatch.setattr(worker, "NOTED_SECONDS", 0.0)
    for number in range(9):
        await put(node, f"k{number}")
    await rule(node, Rule(id="r", filter=Filter(larger_than=99), expires=When(days=1)))
    clock.days = 2
    seen: list[str] = []
    monkeypatch.setattr(scanner, "version_facts", watched(seen))
    assert await LifecycleWorker(meta=node.meta, clock=clock).work() is Progress.BUSY
    assert len(seen) == 3
    await finish(LifecycleWorker(meta=node.meta, clock=clock))
    assert sorted(seen) == await keys(node), "each once"
    await finish(LifecycleWorker(meta=node.meta, clock=clock))
    assert len(seen) == 9, "the pass of the day is over"


def watched(seen: list[str]) -> Any:
    judged = scanner.version_facts

    def aging_of(version: Any) -> Any:
        seen.append(version.object.key)
        return judged(version)

    return aging_of


async def test_shortened_day_is_a_setting(node: ObjectNode, clock: LaterClock) -> None:
    await put(node, "k")
    await node.meta.control(SetSetting(name="lifecycle.day_seconds", value="10"), deadline=soon())
    await rule(node, Rule(id="r", expires=When(days=2)))
    carrying = LifecycleWorker(meta=node.meta, clock=clock)
    await finish(carrying)
    assert await keys(node) == ["k"]
    clock.days = 30 / (DAY_MS / 1_000)
    assert carrying.idle_seconds <= 1
    await finish(carrying)
    assert await keys(node) == []


@pytest.mark.parametrize("after", [False, True])
async def test_node_that_dies_at_any_command_loses_and_resurrects_nothing(
    tmp_path: Path, clock: LaterClock, monkeypatch: pytest.MonkeyPatch, *, after: bool
) -> None:
    monkeypatch.setattr(scanner, "PAGE", 2)
    monkeypatch.setattr(worker, "NOTED_SECONDS", 0.0)
    wanted = Rule(id="r", filter=Filter(prefix="old/"), expires=When(days=1), noncurrent_days=1)
    async with with_bucket(tmp_path) as node:
        for key in ("old/a", "old/b", "old/c", "new"):
            await put(node, key)
        await node.service.set_versioning(ADMIN, "bkt", Versioning.ENABLED, deadline=soon())
        for key in ("old/b", "old/d", "new", "new"):
            await put(node, key)
        await rule(node, wanted)
        deaths = 0
        for day in (3, 6, 9, 12):
            clock.days = day
            for at in range(20):
                dying: Any = DyingClient(node.meta, at, after=after)
                try:
                    await finish(LifecycleWorker(meta=dying, clock=clock))
                    break
                except Unavailable:
                    deaths += 1
        assert deaths > 8
        assert await versions(node) == [("new", False)] * 3


async def test_node_that_wakes_late_deletes_nothing_new_and_resurrects_nothing(
    node: ObjectNode, clock: LaterClock
) -> None:
    place = (ADMIN, "bkt")
    await node.service.set_versioning(*place, Versioning.ENABLED, deadline=soon())
    cold = (Move(when=When(days=1), storage_class="GLACIER"),)
    await rule(
        node,
        Rule(id="old", filter=Filter(prefix="old/"), expires=When(days=1), noncurrent_days=1, abort_days=1),
        Rule(id="cold", filter=Filter(prefix="cold/"), moves=cold),
    )
    clock.days = 3
    for at in count():
        for key in ("old/again", "old/gone", "cold/again", "cold/gone"):
            await put(node, key)
        upload = (
            await node.service.create_upload(
                *place, "old/upload", headers=ObjectHeaders(), checksum_kind=None, deadline=soon()
            )
        ).upload_id
        part = await node.service.put_part(*place, "old/upload", upload, 1, BytesBody(b"new"), deadline=soon())
        written: list[str] = []
        sleeping: Any = SleepingClient(node.meta, at, partial(change_all, node, upload, part, written))
        try:
            await finish(LifecycleWorker(meta=sleeping, clock=clock))
            break
        except Unavailable:
            assert len(written) >= 2
            assert set(written) <= set(await keys(node))
            assert not [key for key, _ in await versions(node) if key.endswith("/gone")]
        clock.days += 3
    assert at >= 4


async def change_all(node: ObjectNode, upload: str, part: PartInfo, written: list[str]) -> None:
    """What clients do while the node sleeps: write some anew, delete others for good, complete the upload. `written`:
    the keys whose writes were acknowledged.
    """
    page = await node.service.list_versions(ADMIN, VersionRequest(bucket="bkt"), deadline=soon())
    for one in (one.object for one in page.versions if one.object.key.endswith("/gone")):
        await node.service.delete_version(ADMIN, "bkt", one.key, one.version, deadline=soon())
    for key in ("old/again", "cold/again"):
        await put(node, key, b"new")
        written.append(key)
    chosen = (CompletedPart(number=1, etag=part.etag),)
    with suppress(NotFound):  # it was given up in time
        await node.service.complete_upload(ADMIN, "bkt", "old/upload", upload, chosen, deadline=soon())
        written.append("old/upload")


async def add_ruled_buckets(node: ObjectNode, *names: str) -> None:
    document = encode_rules(Rules(rules=(Rule(id="r", abort_days=1),)))
    for name in names:
        await node.service.create_bucket(ADMIN, name, deadline=soon())
        await node.service.set_document(ADMIN, name, LIFECYCLE, document, deadline=soon())


def record_visits(node: ObjectNode, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Returns a list that gets a bucket's name whenever its shards are looked up."""
    visits, holders = list[str](), node.meta.holders
    monkeypatch.setattr(node.meta, "holders", lambda name: visits.append(name) or holders(name))
    return visits


async def test_worker_visits_all_buckets_once_a_day_and_else_only_those_that_change(
    node: ObjectNode, clock: LaterClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(worker, "PAGES", 2)
    names = {f"bucket-{number}" for number in range(7)}
    await add_ruled_buckets(node, *names)
    visits, running = record_visits(node, monkeypatch), LifecycleWorker(meta=node.meta, clock=clock)
    assert await running.work() is Progress.BUSY
    assert len(set(visits)) == 2
    await finish(running)
    assert set(visits) == names
    await add_ruled_buckets(node, "added")
    visits.clear()
    await finish(running)
    assert set(visits) == {"added"}
    visits.clear()
    await finish(running)
    assert not visits
    clock.days = 1
    await finish(running)
    assert set(visits) == names | {"added"}


async def test_buckets_are_scanned_when_the_node_becomes_their_leader(
    node: ObjectNode, clock: LaterClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    await put(node, "k")
    await rule(node, Rule(id="r", expires=When(days=1)))
    clock.days, running = 2, LifecycleWorker(meta=node.meta, clock=clock)
    with monkeypatch.context() as patch:
        patch.setattr(node.meta, "leads", lambda _: False)
        await finish(running)
    assert await keys(node) == ["k"]
    await finish(running)
    assert await keys(node) == []


async def test_rules_wait_until_a_restore_has_finished(
    node: ObjectNode, clock: LaterClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    await put(node, "k")
    await rule(node, Rule(id="r", expires=When(days=1)))
    clock.days, running, everything = 2, LifecycleWorker(meta=node.meta, clock=clock), frozenset({ALL_BUCKETS})
    with monkeypatch.context() as patch:
        patch.setattr(
            node.meta.view, "restore_targets", lambda: RestoreTargets(unfinished=everything, affected=everything)
        )
        await finish(running)
    assert await keys(node) == ["k"]
    await finish(running)
    assert await keys(node) == []


async def test_failing_bucket_is_retried_after_the_others_and_does_not_hold_them_up(
    node: ObjectNode, clock: LaterClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(worker, "PAGES", 1)
    await put(node, "k")
    await rule(node, Rule(id="r", expires=When(days=1)))
    await add_ruled_buckets(node, "later", "last")
    clock.days, running = 2, LifecycleWorker(meta=node.meta, clock=clock)
    with monkeypatch.context() as patch:
        patch.setattr(node.meta, "read_group", AsyncMock(side_effect=Unavailable("meta.no_leader", "no leader")))
        with pytest.raises(Unavailable):
            await running.work()
    await finish(running)
    assert await keys(node) == ["k"]
    await finish(running)
    assert await keys(node) == []


async def test_bucket_is_scanned_after_a_failure_to_find_its_shards(node: ObjectNode, clock: LaterClock) -> None:
    await put(node, "k")
    await rule(node, Rule(id="r", expires=When(days=1)))
    clock.days, running = 2, LifecycleWorker(meta=node.meta, clock=clock)
    failing = patch.object(node.meta, "holders", side_effect=Unavailable("meta.no_replica", "cannot be read"))
    with failing, pytest.raises(Unavailable):
        await running.work()
    await finish(running)
    assert await keys(node) == []


def test_round_reaches_every_bucket_when_it_is_restarted_at_every_step() -> None:
    rounds, taken = BucketRounds(), []
    for _ in range(3):
        rounds.start_round()
        taken += rounds.take_from_round("abcde", 2)
    assert taken == list("abcdea")
    assert rounds.take_from_round("bcdef", 9) == list("bcd")
    assert not rounds.has_more
