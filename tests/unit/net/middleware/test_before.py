"""What the records of concurrent changes say was there before."""

import asyncio
from collections.abc import AsyncIterator, Awaitable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin.rpc.lifecycle import set_quota
from dwd.base.versions import Lock, LockMode, Versioning
from dwd.meta.core.control.commands import NO_QUOTA, Holder
from dwd.meta.core.control.documents import OBJECT_LOCK
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.current import bind_request
from dwd.net.middleware.request import Interface, Request
from dwd.objects.core.object_lock import LockRule, encode_rule
from dwd.objects.documents import store_document
from dwd.objects.encryption import Encryption, EncryptionMode
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode, object_node
from tests.support.features.classification import OWNER, put


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[ObjectNode]:
    async with object_node(tmp_path) as made:
        await made.service.create_bucket(OWNER, "bkt", deadline=soon())
        yield made


async def chain(*changes: Awaitable[object]) -> tuple[str, str]:
    """Makes the changes at once. Their records must form one chain, whose two ends it returns."""

    async def recorded(change: Awaitable[object]) -> tuple[str, str]:
        with bind_request(Middleware(), request := Request(door=Interface.S3)):
            await change
        return request.before, request.after

    after = dict(await asyncio.gather(*map(recorded, changes)))
    assert len(after) == len(changes), after
    (first,), (last,) = after.keys() - after.values(), set(after.values()) - after.keys()
    return first, last


async def test_concurrent_changes_of_a_document_form_a_chain(node: ObjectNode) -> None:
    ends = await chain(
        *(store_document(node.context, "bkt", "cors", one, deadline=soon()) for one in (b"a", b"b", b"c"))
    )
    assert ends == ("cors=", f"cors={node.meta.view.documents('bkt')['cors'].decode()}")


async def test_concurrent_changes_of_a_quota_form_a_chain(node: ObjectNode) -> None:
    context: Any = SimpleNamespace(meta=node.meta, clock=CLOCK, deadline=soon)
    ends = await chain(*(set_quota(context, Holder.BUCKET, "bkt", {"objects": n}) for n in (1, 2, 3)))
    assert ends == (f"quota={NO_QUOTA}", f"quota={node.meta.view.quota(Holder.BUCKET, 'bkt')}")


async def test_encryption_stays_on_when_compression_is_changed_at_the_same_time(node: ObjectNode) -> None:
    change, on = node.service.set_bucket_at_rest, Encryption(mode=EncryptionMode.CLUSTER)
    _, last = await chain(
        change(OWNER, "bkt", encryption=on, deadline=soon()), change(OWNER, "bkt", compression=7, deadline=soon())
    )
    found = await change(OWNER, "bkt", deadline=soon())
    assert (found.encryption, found.compression, last) == (on, 7, "at-rest=encryption on, level 7")


async def test_concurrent_changes_of_a_lock_form_a_chain(node: ObjectNode) -> None:
    await node.service.set_versioning(OWNER, "bkt", Versioning.ENABLED, deadline=soon())
    await store_document(node.context, "bkt", OBJECT_LOCK, encode_rule(LockRule()), deadline=soon())
    await put(node, "a")
    change, lock = node.service.lock_version, Lock(mode=LockMode.GOVERNANCE, until_unix_ms=CLOCK.unix_ms() + 10**6)
    ends = await chain(
        change(OWNER, "bkt", "a", hold=True, deadline=soon()),
        change(OWNER, "bkt", "a", retention=lock, deadline=soon()),
    )
    assert ends == ("lock=none until_ms 0, hold off", f"lock=governance until_ms {lock.until_unix_ms}, hold on")
