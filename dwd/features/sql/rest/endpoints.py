"""Defines the REST endpoints for SQL.

POST /api/v1/sql runs a query, and GET /api/v1/sql/pages/{cursor} fetches the rest of its result.
"""

import re
from collections.abc import Awaitable, Callable
from dataclasses import replace

from dwd.api.rest.authentication import Authenticator
from dwd.api.rest.core.models import json_content, schemas_of
from dwd.api.rest.core.operations import BYTES, JSON, JSON_LINES, TEXT, Answer, Content, Operation, path_parameter
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Endpoint, Exchange
from dwd.api.s3.exchange import Reply
from dwd.base.errors import InvalidArgument
from dwd.base.units import MIB, format_bytes, format_duration
from dwd.features.sql.core.statements import Encoding
from dwd.features.sql.ports import Queries
from dwd.features.sql.rest.callers import token_requester
from dwd.features.sql.rest.documents import SqlPage, SqlQuery
from dwd.features.sql.rest.pages import AGE_SECONDS_MAX, KEPT_SECONDS, RESULT_BYTES_MAX, Pages
from dwd.features.sql.rest.streams import stream_result
from dwd.net.middleware.request import Effect
from dwd.objects.access.token_scopes import Need, roles_for

NDJSON = "application/x-ndjson"
ARROW = "application/vnd.apache.arrow.stream"
BODY_BYTES_MAX = 2 * MIB
_OFFERED = {"*/*": JSON, "application/*": JSON, **{kind: kind for kind in (JSON, NDJSON, JSON_LINES, ARROW)}}
_WEIGHT = re.compile(r";\s*q=([01](?:\.\d{0,3})?)")
_NO_CACHE = {"Cache-Control": "no-store"}

RUN = Operation(
    name="run_query",
    method="POST",
    path=Template("/api/v1/sql"),
    tag="sql",
    summary="Run a query",
    description=(
        f"The query runs with the permissions of the token. `Accept` selects the response format.\n\n* `{JSON}`: "
        f"the first page of a result of up to {format_bytes(RESULT_BYTES_MAX)}.\n* `{NDJSON}`: a line "
        f'`{{"columns": [...]}}`, an array for each row, and finally `{{"summary": SqlSummary}}` or '
        f'`{{"error": Problem}}`.\n* `{ARROW}`: an Arrow IPC stream. If the query fails after its first rows, '
        "the connection is aborted.\n\nA problem includes `sqlstate` in its fields, and `position` if the error "
        "is in the query text."
    ),
    body=json_content(SqlQuery, {"sql": "select $n + 1 as answer", "parameters": {"n": 41}}),
    answers={
        200: Answer(
            "The result.",
            json_content(SqlPage),
            alternatives=(Content(media_type=NDJSON, schema=TEXT), Content(media_type=ARROW, schema=BYTES)),
        )
    },
    roles=roles_for(Need.LOOK),
    schemas=schemas_of(SqlQuery, SqlPage),
)
FETCH = Operation(
    name="get_query_page",
    method="GET",
    path=Template("/api/v1/sql/pages/{cursor}"),
    tag="sql",
    summary="Fetch the next page of a result",
    description=(
        f"The node that ran the query keeps its result for {format_duration(KEPT_SECONDS)} after each fetch, and "
        f"for at most {format_duration(AGE_SECONDS_MAX)} in total."
    ),
    parameters=(path_parameter("cursor", "Cursor from the previous page.", "5f0c9a7d3e1b2c4d6e8f0a1b-18000"),),
    answers={200: Answer("The page.", json_content(SqlPage))},
    roles=roles_for(Need.LOOK),
)


def sql_endpoints(queries: Queries, authenticator: Authenticator, pages: Pages) -> tuple[Endpoint, ...]:
    """Returns the endpoints that run a query and fetch its pages.

    The endpoint that runs a query declares no `Effect` for the request middleware. The query and each of its reads
    already pass through the middleware as separate requests.
    """

    async def run(exchange: Exchange) -> Reply:
        kind = _choose_media_type(exchange.head.headers.get("accept") or JSON)
        options = await exchange.read_document(SqlQuery, BODY_BYTES_MAX)
        if kind == ARROW and options.mode != "run":
            raise InvalidArgument(
                "rest.not_acceptable", "the Arrow format can return only rows", hint=f"set the Accept header to {JSON}"
            )
        statement = options.to_statement(Encoding.ARROW if kind == ARROW else Encoding.JSON)
        accesses: dict[tuple[str, ...], Callable[[], Awaitable[object]]] = {}
        requester = token_requester(exchange.bearer, exchange.request, authenticator)
        answer = queries.run(replace(requester, accesses=accesses) if kind == JSON else requester, statement)
        headers = {"Content-Type": kind, **_NO_CACHE}
        if kind == JSON:
            async with answer as parts:
                page = await pages.first(parts, exchange.request, options.page_rows, accesses.values())
                return Reply(headers=headers, body=page)
        stream = stream_result(answer, exchange, arrow=kind == ARROW)
        await anext(stream)
        return Reply(headers=headers, stream=stream)

    async def fetch(exchange: Exchange) -> Reply:
        page = await pages.next_page(exchange.variables["cursor"], exchange.request)
        return Reply(headers={"Content-Type": JSON, **_NO_CACHE}, body=page)

    return Endpoint(operation=RUN, handle=run), Endpoint(operation=FETCH, handle=fetch, effect=Effect.QUERY)


def _choose_media_type(header: str) -> str:
    """Returns the client's preferred media type. The first listed wins a tie. Source: RFC 9110, 12.5.1."""
    weights: dict[str, float] = {}
    for options in header.lower().split(","):
        kind, weight = options.partition(";")[0].strip(), _WEIGHT.search(options)
        if kind in _OFFERED:
            weights.setdefault(_OFFERED[kind], float(weight[1]) if weight else 1.0)
    if not any(weights.values()):
        hint = f"set the Accept header to {JSON}, {NDJSON} or {ARROW}"
        raise InvalidArgument("rest.not_acceptable", "the Accept header lists no supported result format", hint=hint)
    return max(weights, key=weights.__getitem__)
