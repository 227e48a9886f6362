"""/metrics: the form that is asked for, many scrapers at once, and scrapers that never finish."""

import asyncio
import gzip
from collections.abc import AsyncGenerator

import pytest

from dwd.api.rest import server
from dwd.api.rest.options import RestOptions
from dwd.api.rest.scrapes import SENT_MAX, Scrapes
from dwd.api.s3.exchange import Reply
from dwd.base.errors import DeadlineExceeded
from dwd.runtime.files import Buffer
from dwd.runtime.observability import increments, metrics
from dwd.runtime.observability.exposition import PIECE_LINES, Form
from tests.support.fakes.rest import rest

OF_PROMETHEUS = "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.3,*/*;q=0.2"


@pytest.fixture
def renderings(monkeypatch: pytest.MonkeyPatch) -> list[None]:
    """Gets an element for each text that is rendered. A text has several pieces, and tells its number."""
    monkeypatch.setattr(metrics, "_instruments", {})
    made: list[None] = []

    def reading() -> metrics.Reading:
        made.append(None)
        return [(len(made), {"n": number}) for number in range(PIECE_LINES + 1)]

    metrics.gauge("dwd.test.rendering", "rendering", "1", reading)
    return made


def stream(reply: Reply) -> AsyncGenerator[Buffer | list[Buffer]]:
    assert reply.stream is not None
    return reply.stream


async def scrape(scrapes: Scrapes) -> bytes:
    reply = await scrapes.build_reply(Form.PROMETHEUS, gzip=False)
    text = b"".join([piece async for piece in stream(reply) if isinstance(piece, bytes)])
    assert len(text) == reply.length
    return text


@pytest.mark.usefixtures("renderings")
@pytest.mark.parametrize(
    ("accept", "encodings", "form", "encoding"),
    [
        ("*/*", "identity", Form.PROMETHEUS, None),
        (OF_PROMETHEUS, "gzip", Form.OPENMETRICS, "gzip"),
        ("application/openmetrics-text;q=0.1, text/plain", "br, GZIP; q=0.5", Form.PROMETHEUS, "gzip"),
        ("application/openmetrics-text;q=0", "gzip;q=0", Form.PROMETHEUS, None),
        (";;,q=,application/openmetrics-text;q=much", "gzip;q=nan", Form.PROMETHEUS, None),
    ],
)
async def test_answer_has_the_form_that_is_asked_for(
    accept: str, encodings: str, form: Form, encoding: str | None
) -> None:
    async with rest() as running:
        answer = await running.call("GET", "/metrics", None, {"Accept": accept, "Accept-Encoding": encodings}, token="")
    assert (answer.headers["Content-Type"], answer.headers.get("Content-Encoding")) == (form.value, encoding)
    text = gzip.decompress(answer.body) if encoding else answer.body
    assert text.endswith(b"# EOF\n" if form is Form.OPENMETRICS else b"} 1.0\n")


@pytest.mark.usefixtures("renderings")
@pytest.mark.parametrize(
    ("here", "host", "options", "named"),
    [
        (True, "127.0.0.1:7490", RestOptions(port=0), True),
        (True, "localhost", RestOptions(port=0), True),
        (True, "rebound.example:7490", RestOptions(port=0), False),
        (True, "127.0.0.1:7490", RestOptions(port=0, tls_proxy=True), False),
        (False, "localhost", RestOptions(port=0), False),
        (False, "n1.example", RestOptions(port=0, public_bucket_metrics=True), True),
    ],
)
async def test_buckets_are_named_only_to_this_machine_unless_the_settings_allow_more(
    monkeypatch: pytest.MonkeyPatch, *, here: bool, host: str, options: RestOptions, named: bool
) -> None:
    metrics.counter("dwd.test.sent", "sent", labels=("bucket",)).add(bucket="merger-plans")
    metrics.counter("dwd.test.done", "done", labels=("what",)).add(what="empty bucket merger-plans")
    if not here:
        monkeypatch.setattr(server, "is_loopback", lambda _: False)
    async with rest(options) as running:
        asked = {"Host": host, "Accept-Encoding": "identity"}
        text = (await running.call("GET", "/metrics", None, asked, token="")).body
    assert (b"merger-plans" in text, b"dwd_test_rendering" in text) == (named, True)


async def test_scrapers_share_a_text_but_none_gets_one_that_was_begun_before_it_asked(renderings: list[None]) -> None:
    scrapes = Scrapes()
    first, *others = await asyncio.gather(*(scrape(scrapes) for _ in range(200)))
    assert len(renderings) == 2
    assert first.endswith(b" 1.0\n")
    assert all(text.endswith(b" 2.0\n") for text in others)


@pytest.mark.usefixtures("renderings")
async def test_oldest_reader_is_cut_off_and_the_next_served_when_scrapes_never_end() -> None:
    scrapes, stalled = Scrapes(), []
    for _ in range(SENT_MAX):
        stalled.append(stream(await scrapes.build_reply(Form.PROMETHEUS, gzip=False)))
        await anext(stalled[-1])
    for _ in range(3):
        assert await scrape(scrapes)
    with pytest.raises(DeadlineExceeded):
        await anext(stalled[0])
    for spared in stalled[1:]:
        assert [piece async for piece in spared]


@pytest.mark.usefixtures("renderings")
async def test_others_are_served_when_the_scraper_whose_text_is_being_made_goes_away() -> None:
    scrapes, gathering = Scrapes(), asyncio.Event()

    async def hang() -> None:
        stop_hanging()
        gathering.set()
        await asyncio.Event().wait()

    stop_hanging = increments.register_gatherer(hang)
    async with asyncio.TaskGroup() as tasks:
        leaving, staying = tasks.create_task(scrape(scrapes)), tasks.create_task(scrape(scrapes))
        await gathering.wait()
        leaving.cancel()
    assert staying.result()
