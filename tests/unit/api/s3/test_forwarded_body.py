"""The body of an upload that another region forwards."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from dwd.api.s3.rpc.forwarding import _ForwardedBody
from dwd.base.errors import InvalidArgument
from dwd.pb.federation.v1.forwarding_pb2 import ForwardedRequest
from dwd.runtime.config.sections import Limits
from tests.support.fakes.virtual_time import run_mortally


def test_body_may_pause_for_the_longest_idle_setting_but_not_for_ever():
    longest = Limits.model_json_schema()["properties"]["client_idle_seconds"]["maximum"]

    async def read_after(seconds):
        message = ForwardedRequest(piece=b"late").SerializeToString()
        stream = SimpleNamespace(write=AsyncMock(), read=lambda: asyncio.sleep(seconds, message))
        assert await _ForwardedBody(stream).read() == b"late"

    run_mortally(read_after(longest))
    with pytest.raises(InvalidArgument, match="too slowly"):
        run_mortally(read_after(2 * longest))
