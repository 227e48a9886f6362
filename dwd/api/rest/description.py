"""GET /api/v1/openapi.json: the API's own description, for people, tools and generators of clients."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cache
from types import MappingProxyType

from dwd.api.rest.core.openapi import PATH, describe
from dwd.api.rest.core.operations import JSON, Answer, Content, Operation
from dwd.api.rest.core.problems import encode
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Endpoint, Exchange
from dwd.api.s3.exchange import Reply

NO_TAGS: Mapping[str, str] = MappingProxyType({})
OPERATION = Operation(
    name="describe",
    method="GET",
    path=Template(PATH),
    tag="health",
    summary="This description",
    answers={200: Answer("An OpenAPI document.", Content(schema={"type": "object"}))},
)


def description(endpoints: Iterable[Endpoint], version: str, tags: Mapping[str, str] = NO_TAGS) -> Endpoint:
    """Tells of `endpoints` and of itself; `tags`: what some groups of them are about."""
    operations = [*(one.operation for one in endpoints), OPERATION]

    @cache
    def document() -> bytes:
        return encode(describe(operations, version, tags))

    async def answer(_exchange: Exchange) -> Reply:
        return Reply(headers={"Content-Type": JSON}, body=document())

    return Endpoint(operation=OPERATION, handle=answer)
