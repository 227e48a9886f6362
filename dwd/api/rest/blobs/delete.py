"""DELETE /api/v1/blobs/{bucket}/{key}; succeeds whether or not there was one."""

from __future__ import annotations

from dwd.api.rest.blobs.metadata import BLOB_PATH, BUCKET, IDEMPOTENCY_KEY, IF_MATCH, KEY, VERSION, version_header
from dwd.api.rest.core.operations import BLOBS, Answer, Operation
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Exchange
from dwd.api.s3.core.conditions import write_precondition
from dwd.api.s3.exchange import Reply
from dwd.base.errors import InvalidArgument
from dwd.objects.access.token_scopes import Need, roles_for

OPERATION = Operation(
    name="delete_blob",
    method="DELETE",
    path=Template(BLOB_PATH),
    tag=BLOBS,
    summary="Delete a blob",
    description="Where the bucket keeps versions the blob is hidden by a delete marker, and its versions stay. With "
    "`version` that version goes for good; it takes neither If-Match nor Idempotency-Key.",
    parameters=(BUCKET, KEY, VERSION, IF_MATCH, IDEMPOTENCY_KEY),
    answers={
        204: Answer("There is no such blob now.", headers={"X-Version": "What was deleted, or the delete marker."})
    },
    roles=roles_for(Need.WRITE),
)


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    exchange.require(Need.WRITE, head.bucket, head.key)
    version, idempotency_key = head.query.get("version", ""), exchange.idempotency_key()
    precondition = write_precondition(head.headers)
    if not version:
        deletion = await exchange.objects.delete(
            exchange.caller,
            head.bucket,
            head.key,
            precondition=precondition,
            idempotency_key=idempotency_key,
            deadline=exchange.deadline(),
        )
    elif idempotency_key or precondition.if_match or precondition.if_none_match:
        raise InvalidArgument(
            "rest.version_unconditional",
            "the deletion of one version takes no condition and no Idempotency-Key",
            hint="leave them out: a version is deleted once, and never comes back under its name",
        )
    else:
        deletion = await exchange.objects.delete_version(
            exchange.caller, head.bucket, head.key, version, deadline=exchange.deadline()
        )
    return Reply(status=204, headers=version_header(deletion.version))
