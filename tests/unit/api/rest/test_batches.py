"""Batches of blobs: who may ask for them, and what room they take."""

import json
from dataclasses import replace
from pathlib import Path

from dwd.api.rest.blobs import batches
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Endpoint, Exchange, Handler
from dwd.api.rest.options import RestOptions
from dwd.api.s3.exchange import Reply
from dwd.meta.core.control.commands import CreateUser
from dwd.objects.values import Caller
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node
from tests.support.fakes.rest import Answer, rest

PAGE = "/api/v1/blobs/photos"
ANN = Caller(user="ann", access_key="A", admin=False)


async def test_batch_is_for_who_may_read_and_delete_but_not_list(tmp_path: Path) -> None:
    statement = {
        "Effect": "Allow",
        "Principal": {"AWS": "arn:aws:iam:::user/bob"},
        "Action": ["s3:GetObject", "s3:DeleteObject"],
        "Resource": "arn:aws:s3:::photos/*",
    }
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]}).encode()
    async with object_node(tmp_path) as node, rest(objects=node.service) as api:
        for name in ("ann", "bob"):
            await node.meta.control(CreateUser(name=name), deadline=soon())
        bob = api.tokens.add(user="bob")
        assert (await api.call("PUT", PAGE)).status == 201
        assert (await api.call("PUT", f"{PAGE}/a", b"one")).status == 201
        await node.service.access.set_policy(ANN, "photos", policy, deadline=soon())
        assert (await api.call("GET", PAGE, token=bob)).status == 403
        read = await api.call("POST", f"{PAGE}:get", {"keys": ["a"]}, token=bob)
        assert (read.status, read.json["content"]) == (200, "b25l")
        deleted = await api.call("POST", f"{PAGE}:delete", {"keys": ["a"]}, token=bob)
        assert (deleted.status, deleted.json["deleted"]) == (200, ["a"])


async def test_batch_holds_its_room_until_its_client_has_taken_a_window() -> None:
    held: list[int] = []

    async def watched(exchange: Exchange) -> Reply:
        reply = await batches.handle_get(exchange)
        assert reply.stream is not None
        held.extend([exchange.context.filling.used async for _piece in reply.stream])
        return Reply(body=str(exchange.context.filling.used).encode())

    keys = ["none"] * (2 * batches.GETS_AT_ONCE + 1)
    assert (await asked(watched, keys)).body == b"0"
    assert held == [batches.WINDOW_BYTES] * 3


async def test_batch_is_refused_when_there_is_no_room_for_it() -> None:
    async def crowded(exchange: Exchange) -> Reply:
        filling = exchange.context.filling
        async with filling.hold(filling.limit, deadline=filling.deadline_after(1)):
            return await batches.handle_get(exchange)

    answer = await asked(crowded, ["a"])
    assert (answer.status, answer.code) == (503, "budget.no_turn")


async def asked(handle: Handler, keys: list[str]) -> Answer:
    """What a batch of these keys gets where `handle` carries it out."""
    operation = replace(batches.GET, name="test", path=Template("/api/v1/test/{bucket}:get"))
    options = RestOptions(port=0, operation_seconds=0.5)
    async with rest(options, more=[Endpoint(operation=operation, handle=handle)]) as api:
        await api.call("PUT", PAGE)
        return await api.call("POST", "/api/v1/test/photos:get", {"keys": keys})
