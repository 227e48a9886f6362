"""POST /api/v1/sql over a real socket, on a scripted engine."""

import asyncio
import datetime as dt
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any

import aiohttp
import pytest

from dwd.api.rest.authentication import Authenticator
from dwd.api.s3 import reply_writer
from dwd.base.errors import PermissionDenied, Unavailable
from dwd.base.units import MIB
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.rest import pages, streams
from dwd.features.sql.rest.endpoints import ARROW, NDJSON, sql_endpoints
from dwd.features.sql.service import queries, unsent
from dwd.meta.core.control.rows import Standing, TokenRole
from dwd.net.middleware.request import Effect
from dwd.objects.access.token_scopes import Need
from tests.support.fakes.rest import CLOCK, Answer, MemoryTokens, Rest, rest
from tests.support.fakes.sql_service import Node
from tests.support.fakes.waiting import until

FIVE = (b"[1]\n[2]\n[3]\n", b'["4\\n"]\n[5.10]\n')


class Api:
    def __init__(self, node: Node, served: Rest) -> None:
        self.node, self.rest = node, served

    async def post(self, sql: str, accept: str = "*/*", token: str | None = None, **more: Any) -> Answer:
        return await self.rest.call("POST", "/api/v1/sql", {"sql": sql, **more}, {"Accept": accept}, token=token)

    async def page(self, cursor: str, token: str | None = None) -> Answer:
        return await self.rest.call("GET", f"/api/v1/sql/pages/{cursor}", token=token)

    async def cursor(self, token: str | None = None) -> str:
        return str((await self.post(self.node.script("five", batches=FIVE), token=token, page_rows=3)).json["cursor"])


@asynccontextmanager
async def serving(kept_seconds: float = pages.KEPT_SECONDS) -> AsyncIterator[Api]:
    node, tokens = Node(CLOCK), MemoryTokens()
    endpoints = sql_endpoints(node.queries, Authenticator(tokens, CLOCK), pages.Pages(kept_seconds))
    async with rest(more=endpoints, middleware=node.middleware) as served:
        tokens.rows, tokens.users = served.tokens.rows, served.tokens.users
        yield Api(node, served)


@pytest.fixture
async def api() -> AsyncIterator[Api]:
    async with serving() as made:
        yield made


@pytest.mark.parametrize("page_rows", [1, 2, 5, 6])
async def test_pages_hold_every_row_once(api: Api, page_rows: int) -> None:
    found = [await api.post(api.node.script("five", batches=FIVE), page_rows=page_rows)]
    while cursor := found[-1].json["cursor"]:
        found.append(await api.page(cursor))
        assert (await api.page(cursor)).body == found[-1].body, "a lost page can be fetched again"
    assert [row for page in found for row in page.json["rows"]] == [[1], [2], [3], ["4\n"], [5.1]]
    assert len(found) == -(-5 // page_rows)
    assert b"[5.10]" in found[-1].body
    assert found[0].json["summary"]["id"] == found[0].headers["X-Request-Id"] == api.node.queries.history[0].id


async def test_page_is_cut_by_its_bytes_but_never_inside_a_row(api: Api) -> None:
    long = b'["%s"]\n' % (b"x" * 2 * MIB)
    first = (await api.post(api.node.script("long", batches=(b"[1]\n", long, b"[3]\n")))).json
    second = (await api.page(first["cursor"])).json
    assert (first["rows"], len(second["rows"]), (await api.page(second["cursor"])).json["rows"]) == ([[1]], 1, [[3]])


async def test_empty_result_is_one_page(api: Api) -> None:
    found = (await api.post(api.node.script("none", batches=()))).json
    assert (found["columns"], found["rows"], found["cursor"]) == ([{"name": "n", "type": "BIGINT"}], [], None)


async def test_cursor_serves_only_its_token_and_only_at_the_start_of_a_row(api: Api) -> None:
    cursor = await api.cursor()
    name = cursor.partition("-")[0]
    assert (await api.page(cursor, api.rest.tokens.add())).code == "sql.no_such_cursor", "another token of ann's"
    for forged in (f"{name}-5", f"{name}-999", f"{name}--4", name, "x-4"):
        assert (await api.page(forged)).status == 404
    assert (await api.page(cursor)).status == 200


async def test_cursor_expires() -> None:
    async with serving(kept_seconds=0) as api:
        assert (await api.page(await api.cursor())).code == "sql.no_such_cursor"


async def test_fetching_does_not_keep_a_result_for_ever(api: Api, monkeypatch: pytest.MonkeyPatch) -> None:
    cursor = await api.cursor()
    monkeypatch.setattr(pages, "AGE_SECONDS_MAX", 0)
    assert [(await api.page(cursor)).status for _ in range(2)] == [200, 404]


async def test_results_are_bounded_and_nobody_loses_one_to_another_user(
    api: Api, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pages, "KEPT_BYTES_MAX", (pages.USER_KEPT_MAX + 1) * len(b"".join(FIVE)))
    bob, eve = api.rest.tokens.add(user="bob"), api.rest.tokens.add(user="eve")
    of_bob, own = await api.cursor(bob), [await api.cursor() for _ in range(pages.USER_KEPT_MAX + 1)]
    assert (await api.page(own[0])).status == 404
    assert (await api.post("five", token=eve, page_rows=1)).code == "sql.busy"
    assert (await api.page(of_bob, bob)).json["cursor"] is None
    assert (await api.post("five", token=eve, page_rows=1)).status == 200
    monkeypatch.setattr(pages, "RESULT_BYTES_MAX", len(FIVE[0]))
    assert (await api.post("five")).code == "sql.too_many_bytes"


async def test_lines_end_in_a_summary(api: Api) -> None:
    found = await api.post(api.node.script("five", batches=FIVE), f"text/html, {ARROW};q=0.5, {NDJSON}")
    head, *rows, last = map(json.loads, found.body.splitlines())
    assert (found.headers["Content-Type"], list(head), len(rows), last["summary"]["rows"]) == (
        NDJSON,
        ["columns"],
        5,
        5,
    )


async def test_large_row_is_written_in_pieces(api: Api, monkeypatch: pytest.MonkeyPatch) -> None:
    row, sizes, write_span = b'["%s"]\n' % (b"x" * 3 * streams.PIECE_BYTES), [0], reply_writer._write_buffers

    async def measured(request: Any, answer: Any, span: list[Any], *more: Any) -> None:
        sizes.extend(map(len, span))
        await write_span(request, answer, span, *more)

    monkeypatch.setattr(reply_writer, "_write_buffers", measured)
    assert row in (await api.post(api.node.script("large", batches=(row,)), NDJSON)).body
    assert max(sizes) == streams.PIECE_BYTES


async def test_error_after_rows_never_looks_like_a_result(api: Api) -> None:
    text = api.node.script("late", batches=FIVE, error=Failure.TIMEOUT.error("too slow"))
    page = await api.post(text)
    assert (page.status, page.json["detail"], page.json["fields"]) == (422, "too slow", {"sqlstate": "57014"})
    assert json.loads((await api.post(text, NDJSON)).body.splitlines()[-1])["error"]["code"] == "sql.timeout"
    with pytest.raises(aiohttp.ClientError):
        await api.post(text, ARROW)


@pytest.mark.parametrize("accept", ["application/json", NDJSON, ARROW])
async def test_error_before_rows_is_a_problem(api: Api, accept: str) -> None:
    wrong = await api.post(api.node.script("selct", parses=False), accept)
    assert (wrong.status, wrong.json["fields"]) == (400, {"sqlstate": "42601", "position": 3})
    inner = await api.post(api.node.script("x", batches=(), error=Unavailable("meta.x", "n3 is down", node=3)), accept)
    assert (inner.status, inner.json["fields"], b"n3" in inner.body) == (503, {"sqlstate": "58000"}, False)


async def test_parameters_are_plain_or_typed(api: Api) -> None:
    day = {"type": "date", "value": "2026-03-01"}
    await api.post("x", parameters={"a": None, "b": [1, day], "c": "5"})
    await api.post("x", parameters=[True, 2.5])
    assert [statement.parameters for statement, _ in api.node.engine.asked] == [
        {"a": None, "b": (1, dt.date(2026, 3, 1)), "c": "5"},
        {"1": True, "2": 2.5},
    ]


@pytest.mark.parametrize(
    ("more", "status"),
    [
        ({"parameters": {"a": {"b": 1}}}, 400),
        ({"parameters": {"a": {"type": "date", "value": "soon"}}}, 400),
        ({"page_rows": 0}, 400),
        ({"accept": "text/csv"}, 406),
        ({"accept": ARROW, "mode": "explain"}, 406),
        ({"token": ""}, 401),
    ],
)
async def test_bad_request_runs_nothing(api: Api, more: dict[str, Any], status: int) -> None:
    assert ((await api.post("x", **more)).status, api.node.engine.asked) == (status, [])


async def test_query_has_the_role_and_the_scopes_of_its_token(api: Api) -> None:
    await api.post("x", token=api.rest.tokens.add(TokenRole.READER, "sales/2026/", "drop/:write"))
    await api.post("x", token=api.rest.tokens.add(TokenRole.AUDITOR))
    reader, auditor = api.node.askers
    reader.require(Need.READ, "sales", "2026/a.csv")
    auditor.require(Need.LOOK, "sales")
    for requester, bucket, key in ((reader, "sales", "2025/a.csv"), (reader, "drop", "a"), (auditor, "sales", "a")):
        with pytest.raises(PermissionDenied):
            requester.require(Need.READ, bucket, key)


@pytest.mark.parametrize("change", [{"standing": Standing.DISABLED}, {"admin": True}])
async def test_query_ends_when_the_user_of_its_token_changes(
    api: Api, monkeypatch: pytest.MonkeyPatch, change: dict[str, Any]
) -> None:
    monkeypatch.setattr(queries, "LOOK_SECONDS", 0.005)
    asking = asyncio.gather(api.post(api.node.script("slow", seconds=3_600)))
    await until(lambda: api.node.engine.running)
    api.rest.tokens.users["ann"] = replace(api.rest.tokens.users["ann"], **change)
    assert (await asking)[0].code == "rest.revoked_token"


@pytest.mark.parametrize("accept", ["application/json", NDJSON])
async def test_query_ends_when_its_client_hangs_up(api: Api, accept: str) -> None:
    asking = asyncio.gather(api.post(api.node.script("slow", seconds=3_600), accept))
    await until(lambda: api.node.engine.running)
    asking.cancel()
    await asyncio.gather(asking, return_exceptions=True)
    await until(lambda: api.node.queries.history)
    assert api.node.queries.history[0].state == "cancelled"


async def test_each_fetch_is_judged_again_and_recorded(api: Api, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pages, "JUDGED_SECONDS", 0)
    run, withdrawn, seen = api.node.queries.run, [], []

    async def judge() -> None:
        if withdrawn:
            raise PermissionDenied("objects.access_denied", "no more")

    def reading(requester, statement):
        requester.register_access(("file",), judge)
        return run(requester, statement)

    monkeypatch.setattr(api.node.queries, "run", reading)
    cursor = await api.cursor()
    api.node.middleware.observers.append(seen.append)
    assert (await api.page(cursor)).status == 200
    assert [(one.effect, one.target) for one in seen if one.target] == [
        (Effect.QUERY, f"query {api.node.queries.history[0].id}")
    ]
    withdrawn.append(True)
    async with asyncio.timeout(30):
        status = 200
        while status == 200:
            status = (await api.page(cursor)).status
    assert status == 403


async def test_stalled_result_of_the_user_who_has_most_gives_way(api: Api, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pages, "KEPT_BYTES_MAX", 3 * len(b"".join(FIVE)))
    monkeypatch.setattr(pages, "STALLED_SECONDS", 0)
    bob, eve, dan = (api.rest.tokens.add(user=name) for name in ("bob", "eve", "dan"))
    cursors = [(await api.cursor(token), token) for token in (bob, eve, eve, dan)]
    assert [(await api.page(*one)).status for one in cursors] == [200, 404, 200, 200]


async def test_stalled_stream_is_broken_when_another_user_needs_its_memory(
    api: Api, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(unsent, "BYTES_MAX", 40 * MIB)
    monkeypatch.setattr(unsent, "STALLED_SECONDS", 0, raising=False)
    large = api.node.script("large", batches=(b'["%s"]\n' % (b"x" * 32 * MIB),))
    url = f"http://127.0.0.1:{api.rest.port}/api/v1/sql"
    headers = {"Accept": NDJSON, "Authorization": f"Bearer {api.rest.tokens.add()}"}
    async with api.rest.session.post(url, json={"sql": large}, headers=headers) as stalled:
        assert await api.node.ask(large, "joe") == "done"
        with pytest.raises(aiohttp.ClientPayloadError):
            await stalled.read()
