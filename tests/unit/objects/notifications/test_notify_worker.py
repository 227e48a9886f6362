"""Webhooks do not hold each other up, and get from the change feed what release 1.1 left undelivered."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.errors import NotFound, Unavailable
from dwd.base.ids import stamp_from_unix_ms
from dwd.base.notifications import KIND, cursor_name, encode_rules
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.meta.core.shard.commands import Expired, ExpireVersions, GetCursor, SetCursor, TrimTombstones
from dwd.meta.core.shard.cursors import NO_BUCKET, encode_feed_position
from dwd.meta.core.shard.queries import HeadObject
from dwd.net.middleware.current import WRITING
from dwd.net.middleware.request import Interface, Request
from dwd.objects.documents import store_document
from dwd.objects.notifications import feed_sender
from dwd.objects.notifications import worker as notify_worker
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
    put,
    set_rules,
    worker,
)


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[ObjectNode]:
    async with object_node(tmp_path) as found:
        await found.service.create_bucket(ADMIN, "bkt", deadline=soon())
        yield found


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


async def test_silent_webhook_holds_up_no_other(node: ObjectNode, monkeypatch: pytest.MonkeyPatch) -> None:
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
    for _ in range(2):  # the first round can end with the delivery that was held up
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
    await store_document(node.context, "bkt", KIND, encode_rules([rule]).rstrip(), deadline=soon())
    assert await heard() == ["ObjectCreated:Put", "ObjectCreated:Put", "ObjectRemoved:Delete"]
    await set_rules(node, rule)
    assert await heard() == []


async def leave_cursor(node: ObjectNode, webhook: str = "hook") -> None:
    """Stores a cursor as release 1.1 does. The changes from now until the rules are set are then in no outbox."""
    command = SetCursor(bucket=NO_BUCKET, name=cursor_name(webhook), value=b"")
    receipt = await node.meta.shard(SHARD, command, deadline=soon())
    position = encode_feed_position(receipt.index, receipt.stamp)
    await node.meta.shard(SHARD, replace(command, value=position), deadline=soon())


async def tag(node: ObjectNode, key: str) -> None:
    await node.service.describe(ADMIN, "bkt", key, lambda said: replace(said, tags={"a": "b"}), deadline=soon())


@pytest.mark.parametrize("webhook", ["hook", "hook/" + "long" * 30])
async def test_undelivered_changes_come_once_and_before_the_outbox(node: ObjectNode, monkeypatch, webhook) -> None:
    monkeypatch.setattr(feed_sender, "PAGE", 2)
    await put(node, "in/delivered")
    await leave_cursor(node, webhook)
    keys = [f"in/{number}" for number in range(5)]
    for key in (*keys, "out/other", "in/gone"):
        await put(node, key)
    await node.service.delete(ADMIN, "bkt", "in/gone", deadline=soon())
    await tag(node, "in/delivered")
    await set_rules(node, replace(RULE, webhook=webhook))
    await tag(node, keys[0])
    for _ in range(2):
        await put(node, "in/new")
    await finish(worker(node, hook := Hook()))
    assert [key for _, key in hook.names()] == [*keys[1:], keys[0], "in/new", "in/new"]
    query = GetCursor(bucket=NO_BUCKET, name=cursor_name(webhook))
    assert not (await node.meta.read_group(SHARD, query, deadline=soon())).value


async def test_undelivered_versions_and_markers_are_told_by_name(node: ObjectNode) -> None:
    await node.service.set_versioning(ADMIN, "bkt", Versioning.ENABLED, deadline=soon())
    await leave_cursor(node)
    await put(node, "in/k")
    await put(node, "in/k")
    await node.service.delete(ADMIN, "bkt", "in/k", deadline=soon())
    await set_rules(node, replace(RULE, events=("s3:ObjectCreated:*", "s3:ObjectRemoved:DeleteMarkerCreated")))
    await finish(worker(node, hook := Hook()))
    assert [name for name, _ in hook.names()] == [*["ObjectCreated:Put"] * 2, "ObjectRemoved:DeleteMarkerCreated"]
    assert len({event["s3"]["object"]["versionId"] for event in hook.told}) == 3


async def test_webhook_that_was_away_too_long_misses_old_deletions_alone(node: ObjectNode) -> None:
    await leave_cursor(node)
    for key in ("in/a", "in/gone", "in/gone too"):
        await put(node, key)
    for key in ("in/gone", "in/gone too"):
        await node.service.delete(ADMIN, "bkt", key, deadline=soon())
    await node.meta.shard(SHARD, TrimTombstones(before=stamp_from_unix_ms(1 << 45), limit=10), deadline=soon())
    await put(node, "in/b")
    await set_rules(node, replace(RULE, events=("s3:ObjectCreated:*", "s3:ObjectRemoved:*")))
    await finish(worker(node, hook := Hook()))
    assert [key for _, key in hook.names()] == ["in/a", "in/b"]
