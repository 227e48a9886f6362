"""Before shards have an outbox, webhooks follow the change feed. What they lack survives an upgrade and a rollback."""

from __future__ import annotations

import asyncio
import hashlib
import json
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import NotFound, Unavailable
from dwd.base.ids import CONTROL_GROUP, stamp_from_unix_ms
from dwd.base.notifications import KIND, OUTBOX_VERSION
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.meta.core.migrations.commands import LowerVersion
from dwd.meta.core.shard.commands import Expired, ExpireVersions, GetCursor, TrimTombstones
from dwd.meta.core.shard.queries import HeadObject
from dwd.net.middleware.current import WRITING
from dwd.net.middleware.request import Interface, Request
from dwd.objects.notifications import feed_sender
from dwd.objects.notifications import worker as notify_worker
from dwd.objects.notifications.feed_sender import KEPT_SECONDS
from dwd.objects.notifications.webhook import Webhook
from dwd.runtime.worker import Progress
from tests.support.fakes.meta_nodes import SHARD, soon
from tests.support.fakes.object_node import ObjectNode, object_node
from tests.support.fakes.waiting import PATIENCE_SECONDS
from tests.support.objects.notifications import (
    ADMIN,
    RULE,
    AheadClock,
    Hook,
    finish,
    outbox_worker,
    put,
    set_rules,
    worker,
)


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[ObjectNode]:
    async with object_node(tmp_path, version=OUTBOX_VERSION - 1) as found:
        await found.service.create_bucket(ADMIN, "bkt", deadline=soon())
        yield found


async def test_webhook_hears_of_what_its_rules_name_from_then_on(node: ObjectNode) -> None:
    hook = Hook()
    await put(node, "in/before")
    await set_rules(node, RULE)
    telling = worker(node, hook)
    await finish(telling)
    for key in ("in/a b", "out/c"):
        await put(node, key)
    await node.service.delete(ADMIN, "bkt", "in/a b", deadline=soon())
    await put(node, "in/d")
    await finish(telling)
    assert hook.names() == [("ObjectCreated:Put", "in/d")], "a key that is gone by then has no creation to tell"
    assert hook.told[0]["s3"]["object"]["size"] == 4


async def test_tags_are_no_creation(node: ObjectNode) -> None:
    hook = Hook()
    await set_rules(node, RULE)
    telling = worker(node, hook)
    await finish(telling)
    await put(node, "in/k")
    await finish(telling)
    await node.service.describe(ADMIN, "bkt", "in/k", lambda said: replace(said, tags={"a": "b"}), deadline=soon())
    await finish(telling)
    assert len(hook.told) == 1


async def test_versions_and_markers_are_told_by_name(node: ObjectNode) -> None:
    hook = Hook()
    await node.service.set_versioning(ADMIN, "bkt", Versioning.ENABLED, deadline=soon())
    await set_rules(node, replace(RULE, events=("s3:ObjectCreated:*", "s3:ObjectRemoved:DeleteMarkerCreated")))
    telling = worker(node, hook)
    await finish(telling)
    await put(node, "in/k")
    await put(node, "in/k")
    await node.service.delete(ADMIN, "bkt", "in/k", deadline=soon())
    await finish(telling)
    assert [name for name, _ in hook.names()] == [*["ObjectCreated:Put"] * 2, "ObjectRemoved:DeleteMarkerCreated"]
    versions = [one["s3"]["object"]["versionId"] for one in hook.told]
    assert len(set(versions)) == 3
    sequence = [one["s3"]["object"]["sequencer"] for one in hook.told]
    assert sequence == sorted(sequence)


async def test_webhook_that_was_away_hears_everything_later_and_once(node: ObjectNode) -> None:
    hook, clock = Hook(), AheadClock()
    await set_rules(node, RULE)
    telling = worker(node, hook, clock)
    await finish(telling)
    hook.away = True
    await put(node, "in/a")
    with pytest.raises(Unavailable):
        await telling.work()
    await put(node, "in/b")
    hook.away = False
    assert await telling.work() is Progress.IDLE, "it is left alone for a while"
    clock.seconds = 60.0
    await finish(telling)
    await finish(worker(node, hook, clock))  # another node goes on from the cursor
    assert hook.names() == [("ObjectCreated:Put", "in/a"), ("ObjectCreated:Put", "in/b")]


async def test_nothing_is_lost_in_a_backlog_whose_objects_are_described_anew(
    node: ObjectNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(feed_sender, "PAGE", 3)
    hook = Hook()
    await set_rules(node, RULE)
    found = worker(node, hook)
    await finish(found)
    keys = [f"in/{number}" for number in range(8)]
    for key in keys:
        await put(node, key)
    await node.service.describe(ADMIN, "bkt", keys[0], lambda said: replace(said, tags={"a": "b"}), deadline=soon())
    await finish(found)
    assert sorted(key for _, key in hook.names()) == keys
    await node.service.describe(ADMIN, "bkt", keys[7], lambda said: replace(said, tags={"a": "b"}), deadline=soon())
    await finish(found)
    assert len(hook.told) == len(keys), "what was told is not told again"


async def test_webhook_that_was_away_too_long_misses_old_deletions_alone(node: ObjectNode) -> None:
    hook, clock = Hook(), AheadClock()
    await set_rules(node, replace(RULE, events=("s3:ObjectCreated:*", "s3:ObjectRemoved:*")))
    found = worker(node, hook, clock)
    await finish(found)
    hook.away = True
    for key in ("in/a", "in/gone", "in/gone too"):
        await put(node, key)
    for key in ("in/gone", "in/gone too"):
        await node.service.delete(ADMIN, "bkt", key, deadline=soon())
    await node.meta.shard(SHARD, TrimTombstones(before=stamp_from_unix_ms(1 << 45), limit=10), deadline=soon())
    await put(node, "in/b")
    hook.away = False
    await finish(found)
    assert [key for _, key in hook.names()] == ["in/a", "in/b"]


async def test_silent_webhook_holds_up_no_other(node: ObjectNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(feed_sender, "PAGE", 1)
    monkeypatch.setattr(notify_worker, "LOOK_SECONDS", 0.01)
    hook = Hook()
    await set_rules(node, replace(RULE, rule_id="other", webhook="a silent one"), RULE)
    found = worker(node, hook)
    await finish(found)
    hook.slow["a silent one"] = asyncio.Event()
    for keys in (["in/a", "in/b", "in/c"], ["in/later"]):
        before = len(hook.told)
        for key in keys:
            await put(node, key)
        async with asyncio.timeout(PATIENCE_SECONDS):
            while len(hook.told) < before + len(keys):
                _ = await found.work()
    hook.slow["a silent one"].set()
    await finish(found)
    assert len(hook.told) == 8


async def test_missing_webhook_is_named_until_it_is_there(node: ObjectNode) -> None:
    hook, there = Hook(), list[Webhook]()
    found = worker(node, hook, webhook_of=lambda _: there[0] if there else None)
    await set_rules(node, RULE)
    with pytest.raises(NotFound, match="bucket bkt notifies webhook hook, which does not exist"):
        await found.work()
    assert await found.work() is Progress.IDLE, "said once, then after a while again"
    there.append(Webhook(name="hook", url="http://hook"))
    await finish(found)
    await put(node, "in/a")
    await finish(found)
    assert hook.names() == [("ObjectCreated:Put", "in/a")]


async def test_webhook_hears_nothing_of_the_time_without_rules(node: ObjectNode) -> None:
    hook = Hook()
    telling = worker(node, hook)
    for key in ("in/a", "in/b", "in/c"):
        await set_rules(node, *([] if key == "in/b" else [RULE]))
        await finish(telling)
        await put(node, key)
        await finish(telling)
    assert [key for _, key in hook.names()] == ["in/a", "in/c"]


async def test_cursor_moves_though_nobody_wanted_to_hear(node: ObjectNode) -> None:
    clock, rule = AheadClock(), replace(RULE, webhook="hook/" + "long" * 30)
    await set_rules(node, rule)
    telling = worker(node, Hook(), clock)
    await finish(telling)
    before = await cursor_of(node, rule.webhook)
    await put(node, "out/a")
    await finish(telling)
    assert await cursor_of(node, rule.webhook) == before, "not at each change"
    clock.seconds = KEPT_SECONDS + 1
    await put(node, "out/b")
    await finish(telling)
    assert await cursor_of(node, rule.webhook) != before


async def upgrade(node: ObjectNode) -> None:
    for group in (CONTROL_GROUP, SHARD):
        await node.meta.set_version(group, OUTBOX_VERSION, deadline=soon())


async def test_rules_and_undelivered_changes_carry_over_when_the_version_is_raised(node: ObjectNode) -> None:
    hook = Hook()
    await set_rules(node, RULE)
    await finish(worker(node, hook))
    await put(node, "in/old")
    await upgrade(node)
    await finish(worker(node, hook))  # the shard has no rules yet, so the cursor has to stay
    await put(node, "in/between")
    await outbox_worker(node).work()
    await node.service.describe(
        ADMIN, "bkt", "in/between", lambda said: replace(said, tags={"a": "b"}), deadline=soon()
    )
    for _ in range(2):
        await put(node, "in/new")
    await finish(worker(node, hook))
    assert [key for _, key in hook.names()] == ["in/old", "in/between", "in/new", "in/new"]
    assert not (await node.meta.read_group(SHARD, GetCursor(bucket="", name="hook"), deadline=soon())).value


async def test_queued_changes_come_from_the_feed_when_the_version_is_lowered(node: ObjectNode) -> None:
    hook = Hook()
    await upgrade(node)
    await put(node, "in/before")
    await set_rules(node, replace(RULE, webhook="hook/" + "long" * 30))
    await put(node, "in/queued")
    lowering: Any = LowerVersion(version=OUTBOX_VERSION - 1)
    await node.meta.shard(SHARD, lowering, deadline=soon())
    await finish(worker(node, hook))
    assert hook.names() == [("ObjectCreated:Put", "in/queued")]


async def test_webhook_without_a_queue_misses_nothing_when_the_version_is_lowered(node: ObjectNode) -> None:
    await upgrade(node)
    await set_rules(node, replace(RULE, webhook="hook/" + "long" * 30))
    await put(node, "in/delivered")
    await finish(sending := worker(node, hook := Hook()))
    lowering: Any = LowerVersion(version=OUTBOX_VERSION - 1)
    await node.meta.shard(SHARD, lowering, deadline=soon())
    await put(node, "in/at-once")
    await finish(sending)
    assert [key for _, key in hook.names()] == ["in/delivered", "in/at-once"]


async def test_rules_from_before_the_upgrade_keep_their_names_until_they_are_put_again(node: ObjectNode) -> None:
    async def heard() -> list[str]:
        for action in ("CopyObject", "PostObject"):
            outer = WRITING.set(Request(door=Interface.S3, id="R", address="::1", action=action, bucket="bkt"))
            await put(node, "in/k")
            WRITING.reset(outer)
        row = (await node.meta.read(HeadObject(bucket="bkt", key="in/k"), deadline=soon())).object
        assert row is not None
        old = Expired(key="in/k", version=NULL_VERSION, seen=row.changed, newer=0)
        epoch = node.meta.view.buckets()[0].epoch
        expiry = ExpireVersions(bucket="bkt", bucket_epoch=epoch, versioning=Versioning.OFF, versions=(old,))
        await node.meta.shard(SHARD, expiry, deadline=soon())
        await finish(worker(node, hook := Hook()))
        return [name for name, _ in hook.names()]

    rule = replace(RULE, events=("s3:ObjectCreated:Put", "s3:ObjectRemoved:*"))
    await set_rules(node, rule)
    stored = node.meta.view.documents("bkt")[KIND]
    await upgrade(node)
    await outbox_worker(node).work()
    assert await heard() == ["ObjectCreated:Put", "ObjectCreated:Put", "ObjectRemoved:Delete"]
    await set_rules(node, rule)
    assert await heard() == []
    assert json.loads(node.meta.view.documents("bkt")[KIND]) == json.loads(stored), "1.1 reads them after a rollback"


async def test_events_that_the_feed_cannot_tell_are_refused(node: ObjectNode) -> None:
    with pytest.raises(Unavailable, match="until the cluster upgrade is complete"):
        await set_rules(node, replace(RULE, events=("s3:ObjectTagging:*",)))
    assert KIND not in node.meta.view.documents("bkt")


async def cursor_of(node: ObjectNode, webhook: str) -> bytes:
    name = hashlib.sha256(webhook.encode()).hexdigest()
    return (await node.meta.read_group(SHARD, GetCursor(bucket="", name=name), deadline=soon())).value
