"""A request leaves no reference cycle. A daemon rarely collects old ones, so a long sweep would pile them up."""

import asyncio
import gc
import socket
import weakref

import pytest

from dwd.base.work import run_to_completion
from dwd.objects.s3client.request_timer import RequestTimer
from dwd.objects.s3protocol.xml_read import Element, parse_document


@pytest.fixture(autouse=True)
def no_collection():
    gc.disable()
    yield
    gc.enable()


def test_parsed_document_is_freed_with_its_last_reference() -> None:
    assert len(run_to_completion(parse_document(b"<Page><Unkept/><Unkept/></Page>")).children) == 2
    assert [one for one in gc.get_objects(0) if type(one) is Element and one.name == "Unkept"] == []


async def test_timer_is_freed_after_its_request() -> None:
    with socket.socket() as connection:
        async with (timer := RequestTimer(30)).run():
            timer.watch(connection)
    reference = weakref.ref(timer)
    del timer
    await asyncio.sleep(0.01)  # the loop drops its cancelled timers
    assert reference() is None
