"""GET /api/v1/blobs/{bucket} lists the blobs of a bucket, one page at a time."""

from typing import Annotated

from pydantic import Field

from dwd.api.rest.blobs.metadata import BUCKET, EXAMPLE, LIST_PATH, Blob, blob_of
from dwd.api.rest.core.models import DIGITS, Document, Query, json_content, query_parameters, schemas_of
from dwd.api.rest.core.operations import BLOBS, Answer, Operation
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Exchange, json_reply
from dwd.api.s3.core.documents import decode_token, encode_token
from dwd.api.s3.exchange import Reply
from dwd.base.errors import InvalidArgument
from dwd.base.limits import LIST_PAGE_MAX
from dwd.objects.access.token_scopes import Need, roles_for
from dwd.objects.values import ListRequest


class ListQuery(Query):
    prefix: Annotated[str, Field(max_length=1_024, examples=["2026/"])] = ""
    """Return only keys that start with this prefix."""
    delimiter: Annotated[str, Field(max_length=1_024, examples=["/"])] = ""
    """Group keys that contain this string after the prefix into common prefixes, like folders."""
    limit: Annotated[int, Field(ge=1, le=LIST_PAGE_MAX, examples=[100]), DIGITS] = LIST_PAGE_MAX
    """Maximum number of blobs and prefixes to return."""
    cursor: Annotated[str, Field(max_length=4_096)] = ""
    """The `next` value from the previous page."""


class BlobPage(Document):
    """Blobs and prefixes, each sorted in UTF-8 byte order."""

    blobs: list[Blob]
    prefixes: list[str]
    next: str | None
    """The `cursor` for the next page, or null on the last page."""


OPERATION = Operation(
    name="list_blobs",
    method="GET",
    path=Template(LIST_PATH),
    tag=BLOBS,
    summary="List the blobs in a bucket",
    parameters=(BUCKET, *query_parameters(ListQuery)),
    answers={
        200: Answer(
            "A page of blobs.", json_content(BlobPage, {"blobs": [EXAMPLE], "prefixes": ["2026/summer/"], "next": None})
        )
    },
    roles=roles_for(Need.LOOK),
    schemas=schemas_of(BlobPage),
)


async def handle(exchange: Exchange) -> Reply:
    head, query = exchange.head, ListQuery.read(exchange.head.pairs)
    exchange.require(Need.LOOK, head.bucket, query.prefix)
    request = ListRequest(
        bucket=head.bucket,
        prefix=query.prefix,
        delimiter=query.delimiter,
        after=_decode_cursor(query.cursor),
        limit=query.limit,
    )
    page = await exchange.objects.list(exchange.caller, request, deadline=exchange.deadline())
    document = BlobPage(
        blobs=[blob_of(info) for info in page.objects],
        prefixes=list(page.prefixes),
        next=encode_token(page.next_after) if page.truncated else None,
    )
    return json_reply(document.model_dump())


def _decode_cursor(cursor: str) -> str:
    """Returns the key after which the listing continues. Raises InvalidArgument rest.bad_cursor."""
    if not cursor:
        return ""
    try:
        return decode_token(cursor)
    except InvalidArgument:
        raise InvalidArgument(
            "rest.bad_cursor", "the cursor is not valid", hint="pass the `next` value from the previous page unchanged"
        ) from None
