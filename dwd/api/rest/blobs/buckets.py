"""Lists, creates and deletes the buckets of an application."""

from collections.abc import Mapping
from typing import Annotated

from pydantic import Field

from dwd.api.rest.blobs.metadata import BUCKET, LIST_PATH
from dwd.api.rest.core.models import DIGITS, Document, Query, json_content, query_parameters, schemas_of
from dwd.api.rest.core.operations import BLOBS, Answer, Operation
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Exchange, json_reply
from dwd.api.s3.exchange import Reply
from dwd.base.errors import AlreadyExists
from dwd.base.limits import LIST_PAGE_MAX
from dwd.objects.access.token_scopes import Need, covers_bucket, roles_for
from dwd.objects.bucket_listing import PAGE
from dwd.objects.s3protocol.dates import iso_date
from dwd.objects.values import BucketInfo

EXAMPLE: Mapping[str, object] = {"name": "photos", "created": "2026-07-28T09:30:00.000Z"}


class BlobBucket(Document):
    """A named set of blobs."""

    name: str
    created: str
    """RFC 3339, UTC."""


class BucketQuery(Query):
    after: Annotated[str, Field(max_length=255, examples=["photos"])] = ""
    """Return only buckets whose names sort after this one. Use `next` from the previous page."""
    limit: Annotated[int, Field(ge=1, le=LIST_PAGE_MAX), DIGITS] = LIST_PAGE_MAX
    """Maximum number of buckets to return."""


class BucketPage(Document):
    buckets: list[BlobBucket]
    next: str | None
    """The `after` value for the next page, or null on the last page."""


LIST = Operation(
    name="list_blob_buckets",
    method="GET",
    path=Template("/api/v1/blobs"),
    tag=BLOBS,
    summary="List the buckets that the caller can access",
    parameters=query_parameters(BucketQuery),
    answers={
        200: Answer(
            "A page of buckets, sorted by name.", json_content(BucketPage, {"buckets": [EXAMPLE], "next": None})
        )
    },
    roles=roles_for(Need.LOOK),
    schemas=schemas_of(BucketPage),
)
CREATE = Operation(
    name="create_blob_bucket",
    method="PUT",
    path=Template(LIST_PATH),
    tag=BLOBS,
    summary="Create a bucket",
    description=(
        "The bucket is owned by the token's user and uses the cluster's default storage settings. Operator tokens "
        "have no user; they use `POST /api/v1/buckets`, which has more options."
    ),
    parameters=(BUCKET,),
    answers={
        200: Answer("The bucket already existed.", json_content(BlobBucket, EXAMPLE)),
        201: Answer("The bucket was created.", json_content(BlobBucket, EXAMPLE)),
    },
    roles=("writer",),
    schemas=schemas_of(BlobBucket),
)
DELETE = Operation(
    name="delete_blob_bucket",
    method="DELETE",
    path=Template(LIST_PATH),
    tag=BLOBS,
    summary="Delete an empty bucket",
    parameters=(BUCKET,),
    answers={204: Answer("The bucket was deleted.")},
    roles=roles_for(Need.WRITE),
)


async def handle_list(exchange: Exchange) -> Reply:
    """Lists the buckets that the caller may use."""
    query = BucketQuery.read(exchange.head.pairs)
    after, more, visible = query.after, True, list[BucketInfo]()
    while more and len(visible) <= query.limit:
        limit = query.limit + 1 if after == query.after else max(query.limit + 1, PAGE)
        found = await exchange.objects.list_bucket_page(
            exchange.caller, deadline=exchange.deadline(), after=after, limit=limit
        )
        visible += (info for info in found if covers_bucket(exchange.bearer.scopes, info.name))
        after, more = found[-1].name if found else after, len(found) == limit
    page = visible[: query.limit]
    document = BucketPage(
        buckets=[bucket_of(info) for info in page], next=page[-1].name if len(visible) > len(page) else None
    )
    return json_reply(document.model_dump())


async def handle_create(exchange: Exchange) -> Reply:
    """Creates a bucket. Repeating the request changes nothing."""
    name = exchange.head.bucket
    exchange.require(Need.WRITE, name)
    exchange.require_user()
    try:
        info = await exchange.objects.create_bucket(exchange.caller, name, deadline=exchange.deadline())
    except AlreadyExists as error:
        if error.code != "objects.bucket_owned_by_you":
            raise
        info = await exchange.objects.bucket(exchange.caller, name, deadline=exchange.deadline())
        return json_reply(bucket_of(info).model_dump())
    return json_reply(bucket_of(info).model_dump(), status=201)


async def handle_delete(exchange: Exchange) -> Reply:
    """Deletes an empty bucket."""
    exchange.require(Need.WRITE, exchange.head.bucket)
    await exchange.objects.delete_bucket(exchange.caller, exchange.head.bucket, deadline=exchange.deadline())
    return Reply(status=204)


def bucket_of(info: BucketInfo) -> BlobBucket:
    return BlobBucket(name=info.name, created=iso_date(info.created_unix_ms))
