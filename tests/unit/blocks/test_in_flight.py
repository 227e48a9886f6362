"""A request that fails leaves no reference cycle: the daemon collects those rarely, and they hold megabytes."""

import asyncio
import weakref
from array import array
from functools import partial
from typing import NoReturn

from dwd.base.errors import Busy, NotFound
from dwd.blocks.in_flight import InFlight
from dwd.blocks.rpc import wire
from dwd.blocks.rpc.client import _Answer
from dwd.runtime.clock import SystemClock
from dwd.runtime.tasks import Tasks


def refuse(_content: object) -> NoReturn:
    raise Busy("blocks.busy", "too many")


async def test_a_fragment_is_freed_when_its_request_is_refused() -> None:
    content = array("B")
    kept = weakref.ref(content)
    async with Tasks("test", lambda *_: None) as tasks:
        InFlight[int, None](tasks, SystemClock()).begin(0, partial(refuse, content))
    del content
    assert kept() is None


async def test_a_message_is_freed_when_one_of_its_answers_is_an_error() -> None:
    message = array("B", b"".join(wire.error_response(NotFound("blocks.no_such_fragment", "not here"))))
    kept, asked = weakref.ref(message), asyncio.Future[memoryview]()
    answer = _Answer(asked, asyncio.Future, wire.decode_get_response, None, None)
    asked.set_result(memoryview(message))
    await asyncio.wait({answer})
    assert isinstance(answer.exception(), NotFound)
    del message, asked, answer
    assert kept() is None
