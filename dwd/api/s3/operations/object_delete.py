"""Deletes one object or many: DeleteObject and DeleteObjects."""

from dataclasses import replace

from dwd.api.s3.core.access_lines import Touched
from dwd.api.s3.core.batch_delete import (
    DOCUMENT_BYTES_MAX,
    DeleteItem,
    Outcome,
    parse_delete_batch,
    render_delete_result,
)
from dwd.api.s3.core.conditions import parse_delete_condition, parse_write_condition
from dwd.api.s3.core.versions import bypasses_governance, deletion_headers
from dwd.api.s3.errors import format_message, s3_error
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.api.s3.main_server import ReplayableBody
from dwd.api.s3.minio.keys import normalize_key, require_unambiguous
from dwd.api.s3.redirects import find_region_redirect
from dwd.base.errors import DwError
from dwd.net.middleware.request import Effect
from dwd.objects.core.names import KEY
from dwd.objects.values import Deletion, Precondition
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.turns import run_in_steps

AT_ONCE = 32


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    version = head.query.get("versionId", "")
    condition = parse_delete_condition(head.headers, version=version)
    if condition is not None:
        deletion = await exchange.objects.delete_seen(
            exchange.caller,
            head.bucket,
            head.key,
            condition,
            version=version,
            bypass=bypasses_governance(head.headers),
            deadline=exchange.deadline(),
        )
    elif version:
        deletion = await exchange.objects.delete_version(
            exchange.caller,
            head.bucket,
            head.key,
            version,
            bypass=bypasses_governance(head.headers),
            deadline=exchange.deadline(),
        )
    else:
        deletion = await exchange.objects.delete(
            exchange.caller,
            head.bucket,
            head.key,
            precondition=parse_write_condition(head.headers),
            deadline=exchange.deadline(),
        )
    return Reply(status=204, headers=deletion_headers(deletion.version, marker=deletion.marker))


async def handle_batch(exchange: Exchange) -> Reply:
    """Handles DeleteObjects (POST /bucket?delete).

    Up to AT_ONCE keys are deleted concurrently. Each delete is a separate Raft command, and concurrent commands share
    writes to the Raft log.
    """
    batch = await exchange.parse_body(parse_delete_batch, DOCUMENT_BYTES_MAX)
    if isinstance(exchange.source, ReplayableBody) and any(item.etag or item.seen for item in batch.items):
        return await exchange.source.forward()
    # Each key is authorized separately.
    await exchange.objects.bucket(exchange.caller, exchange.head.bucket, action=None, deadline=exchange.deadline())
    outcomes: list[Outcome | None] = [None] * len(batch.items)

    async def delete(index: int) -> None:
        outcomes[index] = await _delete_batch_item(exchange, batch.items[index])

    if len(outcomes) == 1:  # some clients delete every object this way, and a task would only add to the cost
        await delete(0)
    else:
        await for_each_concurrent(range(len(outcomes)), delete, at_once=min(AT_ONCE, len(outcomes)))
    results, bucket = [result for result in outcomes if result is not None], exchange.head.bucket
    touched = [
        Touched(
            operation="BATCH.DELETE.OBJECT", bucket=bucket, key=result.key, version=result.version, error=result.code
        )
        for result in results
    ]
    return xml_reply(await run_in_steps(render_delete_result(results, quiet=batch.quiet)), touched=touched)


async def _delete_batch_item(exchange: Exchange, item: DeleteItem) -> Outcome:
    try:
        KEY.check(item.key)
        key = normalize_key(exchange.objects, exchange.head.bucket, item.key)
        async with exchange.authorize_extra_object(Effect.DELETE, exchange.head.bucket, key, item.version):
            if key != item.key:
                await require_unambiguous(exchange, exchange.head.bucket, item.key, item.version)
            deletion = await _delete(exchange, item if key == item.key else replace(item, key=key))
    except DwError as error:
        if find_region_redirect(exchange, error) is not None:
            raise
        answer = s3_error(error)
        return Outcome(key=item.key, version=item.version, code=answer.code, message=format_message(error, answer))
    return Outcome(key=item.key, version=item.version, marker=deletion.version if deletion.marker else "")


async def _delete(exchange: Exchange, item: DeleteItem) -> Deletion:
    if item.seen is not None:
        return await exchange.objects.delete_seen(
            exchange.caller,
            exchange.head.bucket,
            item.key,
            item.seen,
            version=item.version,
            bypass=bypasses_governance(exchange.head.headers),
            deadline=exchange.deadline(),
        )
    if item.version:
        return await exchange.objects.delete_version(
            exchange.caller,
            exchange.head.bucket,
            item.key,
            item.version,
            bypass=bypasses_governance(exchange.head.headers),
            deadline=exchange.deadline(),
        )
    return await exchange.objects.delete(
        exchange.caller,
        exchange.head.bucket,
        item.key,
        precondition=Precondition(if_match=(item.etag,) if item.etag else ()),
        deadline=exchange.deadline(),
    )
