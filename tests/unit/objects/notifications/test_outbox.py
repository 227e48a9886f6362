"""Every event waits in its shard's outbox until its webhook has taken it, within the bound."""

import json
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from dwd.base.errors import Conflict, Unavailable
from dwd.base.ids import stamp_from_unix_ms, stamp_ms
from dwd.base.limits import disk_reserve_bytes
from dwd.base.notifications import KIND, OFFERED, Event, RequestOrigin, encode_rules
from dwd.base.units import GIB, TIB
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.meta.core.control.commands import SetBucketDocument, SetSetting
from dwd.meta.core.shard.commands import Expired, ExpireVersions, Moved, MoveVersions
from dwd.meta.core.shard.outbox.commands import ListQueues, SetSubscription
from dwd.meta.core.shard.outbox.rows import ObjectChange, decode_details, encode_details
from dwd.meta.core.shard.queries import HeadObject
from dwd.net.middleware.current import WRITING
from dwd.net.middleware.request import Interface, Request
from dwd.objects.core.headers import encode_headers
from dwd.objects.notifications.sender import SKEW_MS_MAX
from dwd.objects.notifications.webhook import Webhook
from dwd.objects.restore import build_restore_command
from dwd.objects.settings import OUTBOX_BYTES_MAX
from dwd.objects.values import ObjectHeaders, Precondition
from dwd.runtime.worker import Progress
from tests.support.fakes.meta_nodes import SHARD, soon
from tests.support.fakes.object_node import ObjectNode, object_node
from tests.support.objects.bodies import BytesBody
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

ALL = replace(RULE, events=tuple(sorted(OFFERED)), prefix="")
PUT, DELETE = "ObjectCreated:Put", "ObjectRemoved:Delete"


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[ObjectNode]:
    async with object_node(tmp_path) as found:
        await found.service.create_bucket(ADMIN, "bkt", deadline=soon())
        await set_rules(found, ALL)
        yield found


async def delivered(node: ObjectNode) -> Hook:
    await finish(worker(node, hook := Hook()))
    return hook


async def queued(node: ObjectNode) -> dict[str, int]:
    return {
        one.webhook: one.events for one in (await node.meta.read_group(SHARD, ListQueues(), deadline=soon())).queues
    }


async def fail_once(node: ObjectNode) -> None:
    hook = Hook()
    hook.away = True
    with pytest.raises(Unavailable):
        await finish(worker(node, hook))


async def rows(node: ObjectNode, key: str) -> tuple[Any, Any]:
    answer = await node.meta.read(HeadObject(bucket="bkt", key=key), deadline=soon())
    return answer.object, node.meta.view.bucket("bkt")


async def test_every_change_of_a_key_is_told_in_order_when_the_webhook_returns(node: ObjectNode) -> None:
    for _ in range(3):
        await put(node, "k")
    with pytest.raises(Conflict):
        await node.service.delete(ADMIN, "bkt", "k", precondition=Precondition(if_match=("other",)), deadline=soon())
    for _ in range(2):
        await node.service.delete(ADMIN, "bkt", "k", deadline=soon())
    await node.service.set_versioning(ADMIN, "bkt", Versioning.ENABLED, deadline=soon())
    marker = await node.service.delete(ADMIN, "bkt", "k", deadline=soon())
    await node.service.delete_version(ADMIN, "bkt", "k", marker.version, deadline=soon())
    await fail_once(node)
    told = (await delivered(node)).told
    assert [one["eventName"] for one in told] == [PUT, PUT, PUT, DELETE, "ObjectRemoved:DeleteMarkerCreated", DELETE]
    assert [one["s3"]["object"].get("versionId") for one in told] == [None] * 4 + [marker.version] * 2
    sequencers = [one["s3"]["object"]["sequencer"] for one in told]
    assert sequencers == sorted(set(sequencers))
    assert await queued(node) == {}


async def test_request_is_named_when_its_gateway_has_not_heard_of_the_rules(node: ObjectNode) -> None:
    await set_rules(node)
    view, before = node.meta.view, node.meta.view.bucket("bkt")
    await set_rules(node, ALL)
    outer = WRITING.set(
        Request(door=Interface.S3, id="R", address="::1", action="PostObject", bucket="bkt", who="user/al")
    )
    with patch.object(view, "bucket", return_value=before), patch.object(view, "documents", return_value={}):
        await put(node, "a b+ü")
    WRITING.reset(outer)
    (told,) = (await delivered(node)).told
    assert (told["eventName"], told["s3"]["object"]["key"]) == ("ObjectCreated:Post", "a+b%2B%C3%BC")
    assert (told["userIdentity"], told["requestParameters"]) == ({"principalId": "al"}, {"sourceIPAddress": "::1"})
    assert told["responseElements"]["x-amz-request-id"] == "R"


async def test_transition_restore_and_expiry_have_their_names_and_fields(node: ObjectNode) -> None:
    await put(node, "k")
    row, bucket = await rows(node, "k")
    cold = encode_headers(ObjectHeaders(storage_class="GLACIER"))
    moved = Moved(key="k", version=NULL_VERSION, seen=row.changed, headers=cold)
    move = MoveVersions(bucket="bkt", bucket_epoch=bucket.epoch, storage_class="GLACIER", versions=(moved,))
    await node.meta.shard(SHARD, move, deadline=soon())
    for until_unix_ms in (86_400_000, 0):
        await node.meta.keyed(build_restore_command(*await rows(node, "k"), until_unix_ms), deadline=soon())
    await put(node, "kept")
    for key, versioning in (("k", Versioning.OFF), ("kept", Versioning.ENABLED)):
        old = Expired(key=key, version=NULL_VERSION, seen=(await rows(node, key))[0].changed, newer=0)
        expiry = ExpireVersions(bucket="bkt", bucket_epoch=bucket.epoch, versioning=versioning, versions=(old,))
        await node.meta.shard(SHARD, expiry, deadline=soon())
    told = [one for one in (await delivered(node)).told if one["eventName"] != PUT]
    assert [(one["eventName"], one["eventVersion"]) for one in told] == [
        ("LifecycleTransition", "2.3"),
        ("ObjectRestore:Post", "2.1"),
        ("ObjectRestore:Completed", "2.1"),
        ("ObjectRestore:Delete", "2.3"),
        ("LifecycleExpiration:Delete", "2.3"),
        ("LifecycleExpiration:DeleteMarkerCreated", "2.3"),
    ]
    assert told[0]["lifecycleEventData"] == {"transitionEventData": {"destinationStorageClass": "GLACIER"}}
    assert told[2]["glacierEventData"]["restoreEventData"] == {
        "lifecycleRestorationExpiryTime": "1970-01-02T00:00:00.000Z",
        "lifecycleRestoreStorageClass": "GLACIER",
    }


async def test_only_the_longest_queue_loses_its_oldest_events_when_the_outbox_is_full(node: ObjectNode) -> None:
    await set_rules(node, replace(RULE, rule_id="few", webhook="other"), ALL)
    await node.meta.control(SetSetting(name=OUTBOX_BYTES_MAX.name, value="4KiB"), deadline=soon())
    upkeep, keys = outbox_worker(node), [letter * 900 for letter in "abcde"]
    for key in ("in/first", *keys[:3]):
        await put(node, key)
    assert (await upkeep.work(), upkeep.backlog) == (Progress.IDLE, 5)
    assert 0.5 < upkeep.fullness < 1
    for key in keys[3:]:
        await put(node, key)
    while await upkeep.work() is Progress.BUSY:
        pass
    assert upkeep.fullness <= 1
    assert await queued(node) == {"hook": 3, "other": 1}
    assert sorted(key for _, key in (await delivered(node)).names()) == [*keys[2:], "in/first"]


async def test_small_receiver_gets_everything_when_another_is_dead(node: ObjectNode) -> None:
    class Receivers(Hook):
        async def post(self, webhook: Webhook, body: bytes) -> None:
            if webhook.name == "dead" or len(json.loads(body)["Records"]) > 2:
                raise Unavailable("notifying.webhook_failed", "no", status=503 if webhook.name == "dead" else 413)
            await super().post(webhook, body)

    await set_rules(node, replace(ALL, rule_id="other", webhook="dead"), ALL)
    for key in "abcde":
        await put(node, key)
    sending = worker(node, hook := Receivers())
    for _ in range(10):
        with suppress(Unavailable):
            await finish(sending)
    assert hook.names() == [(PUT, key) for key in "abcde"]
    assert await queued(node) == {"dead": 5}
    await set_rules(node, ALL)
    await fail_once(node)
    assert await queued(node) == {}, "no rule names the dead one any more"


async def test_outbox_warns_and_then_stops_growing_when_the_disk_nears_its_reserve(
    node: ObjectNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dwd.objects.notifications.outbox_worker.OUTBOX_BYTES_MIN", 1)
    monkeypatch.setattr("dwd.objects.notifications.disk_budget.STEP_BYTES", 1)
    free = [0]
    upkeep = outbox_worker(node, lambda: free[0])
    seen = []
    for key, spare in zip("abcde", (GIB, 1_000, 0, 0, 100 * GIB), strict=True):
        await put(node, key * 900)
        free[0] = 2 * disk_reserve_bytes(TIB) + spare
        while await upkeep.work() is Progress.BUSY:
            pass
        seen.append((upkeep.fullness > 0.5, upkeep.backlog))
    assert seen == [(False, 1), (True, 2), (True, 3), (True, 3), (False, 4)]


async def test_other_buckets_go_on_when_the_webhook_refuses_one_event(node: ObjectNode) -> None:
    class Receiver(Hook):
        async def post(self, webhook: Webhook, body: bytes) -> None:
            if b"poison" in body:
                raise Unavailable("notifying.webhook_failed", "no", status=400)
            await super().post(webhook, body)

    await node.service.create_bucket(ADMIN, "other", deadline=soon())
    await node.service.set_document(ADMIN, "other", KIND, encode_rules([ALL]), deadline=soon())
    await put(node, "poison")
    sending = worker(node, hook := Receiver(), clock := AheadClock())
    for _ in range(8):
        clock.seconds += 300
        with pytest.raises(Unavailable):
            await finish(sending)
        with suppress(Unavailable):
            await finish(sending)
    await node.service.put(ADMIN, "other", "k", BytesBody(b"x"), headers=ObjectHeaders(), deadline=soon())
    await finish(sending)
    assert (hook.names(), await queued(node)) == ([(PUT, "k")], {"hook": 1})


async def test_messages_grow_again_when_an_answer_413_is_long_past(node: ObjectNode) -> None:
    class Receiver(Hook):
        async def post(self, webhook: Webhook, body: bytes) -> None:
            sizes.append(len(json.loads(body)["Records"]))
            if len(sizes) == 1:
                raise Unavailable("notifying.webhook_failed", "no", status=413)
            await super().post(webhook, body)

    sizes = list[int]()
    sending = worker(node, Receiver(), clock := AheadClock())
    for _ in range(2):
        for key in "ab":
            await put(node, key)
        await finish(sending)
        clock.seconds += 301
    assert sizes == [2, 1, 1, 2]


async def test_rules_hold_at_once_when_a_gateway_worker_puts_them(node: ObjectNode) -> None:
    with patch.object(node.meta, "position", return_value=0):  # such a process has no replicas
        await set_rules(node, replace(ALL, webhook="new"))
    await put(node, "k")
    assert await queued(node) == {"new": 1}


def test_details_come_back_when_their_texts_need_escapes() -> None:
    texts = [f'{number}"\\\n\0ü😀' for number in range(7)]
    rule, owner, etag, tier, who, address, request = texts
    origin = RequestOrigin(principal=who, address=address, request_id=request)
    stored = encode_details(Event.COPIED, [rule, ""], owner, ObjectChange(Event.PUT, -1, 2, etag, tier, 3), origin)
    assert stored.isascii(), "Python and SQLite have to agree on its length"
    assert decode_details(stored) == (Event.COPIED, [rule, ""], owner, -1, 2, etag, tier, 3, who, address, request)


async def test_events_outlive_their_bucket_and_rules_do_not(node: ObjectNode) -> None:
    await put(node, "k")
    await node.service.delete(ADMIN, "bkt", "k", deadline=soon())
    await node.service.delete_bucket(ADMIN, "bkt", deadline=soon())
    await fail_once(node)
    await node.service.create_bucket(ADMIN, "bkt", deadline=soon())
    await put(node, "new")
    await fail_once(node)
    assert (await delivered(node)).names() == [(PUT, "k"), (DELETE, "k")]


@pytest.mark.parametrize(("later_ms", "told"), [(2 * SKEW_MS_MAX, 1), (1, 0)])
async def test_events_are_told_or_counted_when_another_owner_takes_the_name(node, later_ms, told) -> None:
    await put(node, "k")
    row = node.meta.view.bucket("bkt")
    taken = replace(row, owner="another", created=stamp_from_unix_ms(stamp_ms(row.created) + later_ms))
    with (
        patch.object(node.meta.view, "bucket", return_value=taken),
        patch("dwd.objects.notifications.sender.DROPPED") as dropped,
    ):
        assert (len((await delivered(node)).told), dropped.add.call_count) == (told, 1 - told)


async def test_shard_ends_up_with_the_rules_of_control(node: ObjectNode) -> None:
    await node.meta.shard(SHARD, SetSubscription(bucket="bkt", revision=1, owner="u", rules=b""), deadline=soon())
    await put(node, "after-a-late-command")
    halfway = SetBucketDocument(bucket="bkt", kind=KIND, document=encode_rules([RULE]), fenced=False)
    await node.meta.control(halfway, deadline=soon())
    await outbox_worker(node).work()
    for key in ("out/k", "in/k"):
        await put(node, key)
    assert (await delivered(node)).names() == [(PUT, "after-a-late-command"), (PUT, "in/k")]


async def test_nothing_is_told_by_damaged_rules_or_those_of_a_former_owner(node: ObjectNode) -> None:
    rules = encode_rules([ALL])
    for owner, kept in (("former", rules), ("u", rules.replace(b'"prefix":""', b'"prefix":1'))):
        stale = SetSubscription(bucket="bkt", revision=1 << 40, owner=owner, rules=kept)
        await node.meta.shard(SHARD, stale, deadline=soon())
        await put(node, "k")
    assert ((await delivered(node)).told, await queued(node)) == ([], {})


async def test_minio_receiver_gets_each_event_once_when_it_refuses_every_third_request(node: ObjectNode) -> None:
    class Limited(Hook):
        requests = 0

        async def post(self, webhook: Webhook, body: bytes) -> None:
            self.requests += 1
            self.away = not self.requests % 3
            await super().post(webhook, body)

    for number, key in enumerate("abcda"):
        if key == "c":
            await node.service.set_versioning(ADMIN, "bkt", Versioning.SUSPENDED, deadline=soon())
        headers = ObjectHeaders(user={"n": str(number)})
        await node.service.put(ADMIN, "bkt", key, BytesBody(b"same"), headers=headers, deadline=soon())
    await finish(worker(node, hook := Limited(), webhook_of=lambda name: Webhook(name=name, url="", as_minio=True)))
    assert (hook.names(), hook.requests) == ([(f"s3:{PUT}", key) for key in "abcda"], 7)
    assert [one["s3"]["object"]["userMetadata"].get("X-Amz-Meta-N") for one in hook.told] == [None, *"1234"]
    assert await queued(node) == {}
