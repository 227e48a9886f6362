"""Users and keys that go away while they are connected, and policies that name them."""

import json
import re
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin import users
from dwd.net.keys.access_keys import AccessKey
from dwd.net.keys.keyring import new_keyring
from dwd.objects.credentials import ControlCredentials
from dwd.runtime.clock import SystemClock
from tests.support.fakes.gateway import Answer, Gateway, gateway
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node

BODY = b"x" * 20_000


@dataclass
class Connected:
    """Ann owns a bucket in which Bob may write. Both have keys of the cluster, and one connection."""

    gateway: Gateway
    admin: Any
    ann: AccessKey
    bob: AccessKey

    async def call(self, key: AccessKey, method: str, target: str, body: bytes = b"") -> Answer:
        return await self.gateway.call(method, target, body, access_key=key.id, secret=key.secret)

    async def share(self) -> Answer:
        statement = {"Effect": "Allow", "Principal": {"AWS": "bob"}, "Action": "s3:*", "Resource": "arn:aws:s3:::bkt/*"}
        return await self.call(self.ann, "PUT", "/bkt?policy", json.dumps({"Statement": statement}).encode())


@pytest.fixture
async def connected(tmp_path: Path) -> AsyncIterator[Connected]:
    ring = new_keyring()
    async with object_node(tmp_path) as node:
        admin: Any = SimpleNamespace(clock=SystemClock(), meta=node.meta, keyring=lambda: ring, deadline=soon)
        for name in ("ann", "bob"):
            await users.create_user(admin, name, admin=False)
        ann, bob = [await users.create_access_key(admin, name) for name in ("ann", "bob")]
        keys = ControlCredentials(node.meta.view, node.meta.freshness, ring)
        async with gateway(objects=node.service, keys=keys) as running:
            found = Connected(running, admin, ann, bob)
            assert (await found.call(ann, "PUT", "/bkt")).status == 200
            assert (await found.share()).status == 204
            assert (await found.call(bob, "PUT", "/bkt/k", BODY)).status == 200
            yield found


def code(answer: Answer) -> str:
    """Of the error; empty where there is none."""
    found = re.search(rb"<Code>(\w+)</Code>", answer.body)
    return "" if found is None else found[1].decode()


async def test_who_is_deleted_ends_what_was_begun_and_is_unknown_afterwards(connected: Connected) -> None:
    s3, bob = connected.gateway, connected.bob
    await s3.send(s3.signed("PUT", "/bkt/late", BODY, {"Expect": "100-continue"}, access_key=bob.id, secret=bob.secret))
    assert (await s3.receive()).status == 100
    connection = s3.writer
    await users.delete_user(connected.admin, "bob")
    await s3.send(BODY)
    assert (await s3.receive()).status == 200
    assert s3.writer is connection
    refused = await connected.call(bob, "GET", "/bkt/k")
    assert (refused.status, code(refused)) == (403, "InvalidAccessKeyId")
    assert (await connected.call(connected.ann, "GET", "/bkt/late")).body == BODY
    assert code(await connected.share()) == "MalformedPolicy", "nobody has that name now"
    assert (await connected.call(connected.ann, "DELETE", "/bkt?policy")).status == 204


async def test_a_key_that_is_disabled_is_unknown_on_its_connection_until_it_is_enabled(connected: Connected) -> None:
    for enabled, wanted in ((False, "InvalidAccessKeyId"), (True, "")):
        await users.set_access_key(connected.admin, connected.bob.id, enabled=enabled)
        assert code(await connected.call(connected.bob, "GET", "/bkt/k")) == wanted
