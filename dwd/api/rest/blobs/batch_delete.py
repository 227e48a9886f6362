"""POST /api/v1/blobs/{bucket}:delete: delete up to a thousand blobs; each succeeds or fails by itself."""

from __future__ import annotations

from dwd.api.rest.blobs.batches import BODY_BYTES_MAX, Failure, Keys, failure, windows
from dwd.api.rest.blobs.metadata import BUCKET, IDEMPOTENCY_KEY, LIST_PATH
from dwd.api.rest.core.models import Document, json_content, schemas_of
from dwd.api.rest.core.operations import BLOBS, Answer, Operation
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Exchange, json_reply
from dwd.api.s3.exchange import Reply
from dwd.base.errors import DwError
from dwd.net.middleware.request import Effect
from dwd.objects.access.token_scopes import Need, roles_for
from dwd.objects.core.names import KEY

AT_ONCE = 32
"""Each is a command of its own in the log, and they share its batches."""


class Deleted(Document):
    """Keys of which there is no blob now, and those that could not be deleted."""

    deleted: list[str]
    failed: list[Failure]


OPERATION = Operation(
    name="delete_blobs",
    method="POST",
    path=Template(f"{LIST_PATH}:delete"),
    tag=BLOBS,
    summary="Delete many blobs",
    parameters=(BUCKET, IDEMPOTENCY_KEY),
    body=json_content(Keys, {"keys": ["2026/cat.jpg", "2026/dog.jpg"]}),
    answers={
        200: Answer(
            "What became of each.", json_content(Deleted, {"deleted": ["2026/cat.jpg", "2026/dog.jpg"], "failed": []})
        )
    },
    roles=roles_for(Need.WRITE),
    schemas=schemas_of(Keys, Deleted),
)


async def handle(exchange: Exchange) -> Reply:
    bucket, idempotency_key = exchange.head.bucket, exchange.idempotency_key()
    exchange.require_reach(Need.WRITE, bucket)
    keys = (await exchange.document(Keys, BODY_BYTES_MAX)).keys
    # Whether the caller may delete is asked for each key.
    await exchange.objects.bucket(exchange.caller, bucket, action=None, deadline=exchange.deadline())

    async def delete(key: str) -> str | Failure:
        try:
            async with exchange.part(Effect.DELETE, key):
                exchange.require(Need.WRITE, bucket, key)
                KEY.check(key)
                await exchange.objects.delete(
                    exchange.caller, bucket, key, idempotency_key=idempotency_key, deadline=exchange.deadline()
                )
        except DwError as error:
            return failure(exchange, key, error)
        return key

    found = [result async for window in windows(keys, AT_ONCE, delete) for result in window]
    document = Deleted(
        deleted=[one for one in found if isinstance(one, str)],
        failed=[one for one in found if isinstance(one, Failure)],
    )
    return json_reply(document.model_dump())
