"""Handles the requests that get, set and delete a bucket's CORS rules, lifecycle rules, logging settings and tags."""

from datetime import UTC, datetime
from functools import partial

from dwd.api.s3 import cross_origin
from dwd.api.s3.core import access_lines, cors
from dwd.api.s3.core.lifecycle import SMALL_OBJECTS, lifecycle_document, parse_transition_minimum, read_lifecycle
from dwd.api.s3.core.tagging import BUCKET_TAGS_MAX, decode_tags, encode_tags, read_tags, tags_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.base.errors import NotFound
from dwd.base.units import KIB, MIB
from dwd.objects.core.lifecycle_rules import LIFECYCLE, Rules, decode_rules, encode_rules
from dwd.runtime.turns import run_in_steps

CORS_BYTES_MAX = 64 * KIB
LIFECYCLE_BYTES_MAX = 2 * MIB
LOGGING_BYTES_MAX = 16 * KIB
TAGGING = "tagging"
TAGGING_BYTES_MAX = 256 * KIB


async def handle_get_cors(exchange: Exchange) -> Reply:
    """Handles GetBucketCors (GET /bucket?cors)."""
    rules = cors.decode_rules(await exchange.read_document(cross_origin.KIND))
    if not rules:
        raise NotFound("s3.no_cors", "The CORS configuration does not exist", bucket=exchange.head.bucket)
    return xml_reply(cors.rules_document(rules))


async def handle_put_cors(exchange: Exchange) -> Reply:
    """Handles PutBucketCors."""
    rules = await exchange.parse_body(cors.read_rules, CORS_BYTES_MAX)
    await exchange.store_document(cross_origin.KIND, cors.encode_rules(rules))
    return Reply()


async def handle_delete_cors(exchange: Exchange) -> Reply:
    """Handles DeleteBucketCors."""
    await exchange.store_document(cross_origin.KIND, b"")
    return Reply(status=204)


async def handle_get_lifecycle(exchange: Exchange) -> Reply:
    """Handles GetBucketLifecycleConfiguration (GET /bucket?lifecycle)."""
    encoded = await exchange.read_document(LIFECYCLE)
    if not encoded:
        raise NotFound("s3.no_lifecycle", "The lifecycle configuration does not exist", bucket=exchange.head.bucket)
    rules = decode_rules(encoded)
    small_objects = rules.small_objects.value
    headers = {SMALL_OBJECTS: small_objects} if small_objects else {}
    if exchange.head.query.get("withUpdatedAt") == "true":
        unix_ms = await exchange.objects.read_document_time(
            exchange.head.bucket, LIFECYCLE, deadline=exchange.deadline()
        )
        headers["X-Minio-LifecycleConfig-UpdatedAt"] = f"{datetime.fromtimestamp(unix_ms / 1_000, UTC):%Y%m%dT%H%M%SZ}"
    return xml_reply(await run_in_steps(lifecycle_document(rules)), headers)


async def handle_put_lifecycle(exchange: Exchange) -> Reply:
    small_objects = parse_transition_minimum(exchange.head.headers.get(SMALL_OBJECTS))
    as_minio = exchange.objects.is_minio_compatible(exchange.head.bucket)
    rules = await exchange.parse_body(partial(read_lifecycle, as_minio=as_minio), LIFECYCLE_BYTES_MAX)
    await exchange.store_document(LIFECYCLE, encode_rules(Rules(rules=rules, small_objects=small_objects)))
    return Reply(headers={SMALL_OBJECTS: small_objects.value} if small_objects.value else {})


async def handle_delete_lifecycle(exchange: Exchange) -> Reply:
    """Handles DeleteBucketLifecycle, which succeeds whether or not there were rules."""
    await exchange.store_document(LIFECYCLE, b"")
    return Reply(status=204)


async def handle_get_logging(exchange: Exchange) -> Reply:
    """Handles GetBucketLogging. The document is empty if logging is off."""
    return xml_reply(
        access_lines.render_logging_status(access_lines.decode_target(await exchange.read_document(access_lines.KIND)))
    )


async def handle_put_logging(exchange: Exchange) -> Reply:
    """Handles PutBucketLogging. The caller must be allowed to see the bucket that the log goes to."""
    target = await exchange.parse_body(access_lines.parse_logging_status, LOGGING_BYTES_MAX)
    if target is not None:
        await exchange.objects.bucket(exchange.caller, target.bucket, deadline=exchange.deadline())
        if exchange.caller.rights is not None:  # logs are written as the owner, without this caller's limits
            deadline = exchange.deadline()
            await exchange.objects.require_writable(exchange.caller, target.bucket, target.prefix, deadline=deadline)
    await exchange.store_document(access_lines.KIND, access_lines.encode_target(target))
    return Reply()


async def handle_get_tagging(exchange: Exchange) -> Reply:
    """Handles GetBucketTagging (GET /bucket?tagging)."""
    encoded = await exchange.read_document(TAGGING)
    if not encoded:
        raise NotFound("s3.no_tags", "The TagSet does not exist", bucket=exchange.head.bucket)
    return xml_reply(tags_document(decode_tags(encoded)))


async def handle_put_tagging(exchange: Exchange) -> Reply:
    """Handles PutBucketTagging."""
    tags = await exchange.parse_body(partial(read_tags, tags_max=BUCKET_TAGS_MAX), TAGGING_BYTES_MAX)
    await exchange.store_document(TAGGING, encode_tags(tags))
    return Reply(status=204)


async def handle_delete_tagging(exchange: Exchange) -> Reply:
    """Handles DeleteBucketTagging."""
    await exchange.store_document(TAGGING, b"")
    return Reply(status=204)
