"""Who gets in by a token over gRPC: a real server, whose handlers only echo."""

from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Any

import grpc
import pytest

from dwctl.client import channel_options
from dwd.api.plugins.access import PREFIX
from dwd.base.errors import Unavailable
from dwd.base.validation.rates import Rate
from dwd.meta.core.control.rows import Standing, TokenRole
from dwd.net.pki.authority import create_authority
from dwd.net.rpc.server import RpcServer
from dwd.node.serving.token_listener import TokenAdmission
from tests.support.node.token_listener import SECONDS, Door
from tests.unit.net.rpc.conftest import CLUSTER, Handlers, SkewedClock, World

BURST = 5


@pytest.fixture
async def door() -> AsyncIterator[Door]:
    clock, methods = SkewedClock(), Handlers().methods()
    made: Any = Door()
    credential = World(authority=create_authority(CLUSTER, clock=clock), clock=clock).node(1)
    admission = TokenAdmission(made, made, clock, Rate(per_second=0.0001, burst=BURST))
    server = RpcServer("127.0.0.1:0", credential, admission, clock=clock, bearers=admission)
    echoes = dict.fromkeys(("ClusterStatus", "CreateUser", "Join", "Unlisted"), methods["Echo"])
    server.add_generic("dwd.admin.v1.Admin", {**echoes, "GetObject": methods["Drip"]})
    address, trust = f"127.0.0.1:{await server.start()}", grpc.ssl_channel_credentials(credential.authority)
    async with grpc.aio.secure_channel(address, trust, channel_options()) as made.channel:
        yield made
    await server.stop(0)


async def test_call_is_refused_when_its_token_is_not_in_force(door: Door) -> None:
    assert await door.call("") == "rest.no_token"
    assert await door.call(door.add(TokenRole.ADMIN)[:-20] + "x" * 20) == "rest.unknown_token"
    assert await door.call(door.add(TokenRole.ADMIN, expires_unix_ms=1)) == "rest.expired_token"
    assert await door.call(door.add(TokenRole.ADMIN, standing=Standing.DISABLED)) == "rest.revoked_token"


async def test_stranger_is_refused_before_any_message_is_sent(door: Door) -> None:
    call = door.channel.stream_stream(f"{PREFIX}Admin/ClusterStatus")(timeout=SECONDS)
    assert await call.code() is grpc.StatusCode.UNAUTHENTICATED


async def test_token_of_a_user_is_refused_before_any_message_is_sent(door: Door) -> None:
    metadata = [("authorization", f"Bearer {door.add(TokenRole.READER)}")]
    call = door.channel.stream_stream(f"{PREFIX}Admin/ClusterStatus")(metadata=metadata, timeout=SECONDS)
    assert await call.code() is grpc.StatusCode.PERMISSION_DENIED


async def test_token_may_call_only_what_its_role_may(door: Door) -> None:
    admin, auditor = door.add(TokenRole.ADMIN), door.add(TokenRole.AUDITOR)
    assert await door.call(admin, "CreateUser") == await door.call(auditor) == ""
    assert await door.call(auditor, "CreateUser") == await door.call(door.add(TokenRole.WRITER)) == "access.role"
    assert await door.call(admin, "Join") == "access.role"
    assert await door.call(admin, "Unlisted") == "rpc.not_allowed"


async def test_token_may_only_look_when_control_is_stale(door: Door) -> None:
    word, door.trouble = door.add(TokenRole.ADMIN), Unavailable("meta.control_stale", "no quorum")
    assert (await door.call(word), await door.call(word, "CreateUser")) == ("", "meta.control_stale")


async def test_token_is_slowed_down_when_over_its_rate(door: Door) -> None:
    word = door.add(TokenRole.ADMIN)
    assert [await door.call(word) for _ in range(BURST + 1)] == [*[""] * BURST, "rpc.too_many_calls"]


async def test_stream_ends_when_its_token_is_revoked(door: Door) -> None:
    metadata = [("authorization", f"Bearer {door.add(TokenRole.BACKUP)}")]
    call = door.channel.unary_stream(f"{PREFIX}Admin/GetObject")(b"", metadata=metadata, timeout=SECONDS)
    assert await call.read() == b"first"
    door.rows = {name: replace(row, standing=Standing.DISABLED) for name, row in door.rows.items()}
    assert await call.code() is grpc.StatusCode.PERMISSION_DENIED
