"""GET /api/v1/blobs: the buckets that the caller may use."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from dwd.api.rest.blobs.buckets import EXAMPLE, BlobBucket, bucket_of
from dwd.api.rest.core.models import DIGITS, Document, Query, json_content, query_parameters, schemas_of
from dwd.api.rest.core.operations import BLOBS, Answer, Operation
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Exchange, json_reply
from dwd.api.s3.exchange import Reply
from dwd.base.limits import LIST_PAGE_MAX
from dwd.objects.access.token_scopes import Need, reaches, roles_for


class BucketQuery(Query):
    after: Annotated[str, Field(max_length=255, examples=["photos"])] = ""
    """Only buckets whose names come behind this one: the `next` of the page before."""
    limit: Annotated[int, Field(ge=1, le=LIST_PAGE_MAX), DIGITS] = LIST_PAGE_MAX
    """How many at most."""


class BucketPage(Document):
    buckets: list[BlobBucket]
    next: str | None
    """The `after` of the next page; null: this is the last."""


OPERATION = Operation(
    name="list_blob_buckets",
    method="GET",
    path=Template("/api/v1/blobs"),
    tag=BLOBS,
    summary="List the buckets that the caller may use",
    parameters=query_parameters(BucketQuery),
    answers={200: Answer("A page, by name.", json_content(BucketPage, {"buckets": [EXAMPLE], "next": None}))},
    roles=roles_for(Need.LOOK),
    schemas=schemas_of(BucketPage),
)


async def handle(exchange: Exchange) -> Reply:
    query = BucketQuery.read(exchange.head.pairs)
    found = [
        info
        for info in await exchange.objects.buckets(exchange.caller, deadline=exchange.deadline())
        if info.name > query.after and reaches(exchange.bearer.scopes, info.name)
    ]
    page = found[: query.limit]
    document = BucketPage(
        buckets=[bucket_of(info) for info in page], next=page[-1].name if len(found) > len(page) else None
    )
    return json_reply(document.model_dump())
