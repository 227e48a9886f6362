"""DELETE /api/v1/blobs/{bucket}/{key} deletes a blob. It succeeds even if the blob does not exist."""

from dwd.api.rest.blobs.metadata import BLOB_PATH, BUCKET, IDEMPOTENCY_KEY, IF_MATCH, KEY, VERSION, version_header
from dwd.api.rest.core.operations import BLOBS, Answer, Operation
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Exchange
from dwd.api.s3.core.conditions import parse_write_condition
from dwd.api.s3.exchange import Reply
from dwd.base.errors import InvalidArgument
from dwd.objects.access.token_scopes import Need, roles_for

OPERATION = Operation(
    name="delete_blob",
    method="DELETE",
    path=Template(BLOB_PATH),
    tag=BLOBS,
    summary="Delete a blob",
    description=(
        "In a versioned bucket, this adds a delete marker and keeps the blob's versions. With `version`, it "
        "permanently deletes that version, and If-Match and Idempotency-Key are not supported."
    ),
    parameters=(BUCKET, KEY, VERSION, IF_MATCH, IDEMPOTENCY_KEY),
    answers={
        204: Answer(
            "The blob was deleted or did not exist.",
            headers={"X-Version": "The deleted version, or the delete marker."},
        )
    },
    roles=roles_for(Need.WRITE),
)


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    exchange.require(Need.WRITE, head.bucket, head.key)
    version, idempotency_key = head.query.get("version", ""), exchange.idempotency_key()
    precondition = parse_write_condition(head.headers)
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
            "deleting a specific version does not support conditions or Idempotency-Key",
            hint="omit them; version ids are never reused, so the request is safe to retry",
        )
    else:
        deletion = await exchange.objects.delete_version(
            exchange.caller, head.bucket, head.key, version, deadline=exchange.deadline()
        )
    return Reply(status=204, headers=version_header(deletion.version))
