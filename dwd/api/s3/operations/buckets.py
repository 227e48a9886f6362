"""Lists, inspects, deletes and creates buckets."""

from dataclasses import replace
from functools import partial

from dwd.api.s3.access_logs import CLUSTER
from dwd.api.s3.core.access_lists import read_acl_headers
from dwd.api.s3.core.bucket_access import read_ownership_header
from dwd.api.s3.core.listing import buckets_document, read_buckets_query
from dwd.api.s3.core.tagging import BUCKET_TAGS_MAX, decode_tags, encode_tags, parse_tag_elements
from dwd.api.s3.exchange import XML_TYPE, Exchange, Reply, xml_reply
from dwd.api.s3.operations.bucket_documents import TAGGING, TAGGING_BYTES_MAX
from dwd.base.errors import AlreadyExists, InvalidArgument
from dwd.base.versions import Versioning
from dwd.base.work import Work
from dwd.meta.core.control.documents import ENABLED, OBJECT_LOCK, VERSIONING
from dwd.objects.access.acl import AclSpec, Canned
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import decide_cluster_access
from dwd.objects.authorisation import build_access_request, require_allowed
from dwd.objects.core.object_lock import LockRule, encode_rule
from dwd.objects.s3protocol.xml_read import children, find_child_text, malformed_xml_error, parse_document
from dwd.runtime.turns import run_in_steps

_LOCKING = (Action.PUT_BUCKET_VERSIONING, Action.PUT_BUCKET_OBJECT_LOCK_CONFIGURATION)
_NAMESPACE = "x-amz-bucket-namespace"
FIRST_REGION = "us-east-1"
"""The only region in which CreateBucket succeeds if the caller already owns the bucket, as on AWS.

Options such as tags are applied after the bucket is created. If that step fails, a client in this region can repeat
CreateBucket, which then applies the missing options.
"""


async def handle_list(exchange: Exchange) -> Reply:
    """Handles ListBuckets (GET /)."""
    query = read_buckets_query(exchange.head.query, exchange.options.region)
    list_buckets = partial(exchange.objects.list_bucket_page, exchange.caller, deadline=exchange.deadline())
    buckets = await list_buckets(after=query.after, prefix=query.prefix, limit=query.limit + 1)
    if not buckets and (rights := exchange.caller.rights) and rights.as_minio and not await list_buckets(limit=1):
        request = build_access_request(exchange.caller, Action.LIST_ALL_MY_BUCKETS, "")
        require_allowed(request.action, decide_cluster_access(request))
    return xml_reply(await run_in_steps(buckets_document(query, buckets, exchange.caller.user)))


async def handle_head(exchange: Exchange) -> Reply:
    """Handles HeadBucket (HEAD /bucket)."""
    await exchange.objects.bucket(exchange.caller, exchange.head.bucket, deadline=exchange.deadline())
    return Reply(headers={"x-amz-bucket-region": exchange.options.region, "Content-Type": XML_TYPE}, length=0)


async def handle_delete(exchange: Exchange) -> Reply:
    """Handles DeleteBucket (DELETE /bucket)."""
    await exchange.objects.delete_bucket(exchange.caller, exchange.head.bucket, deadline=exchange.deadline())
    return Reply(status=204)


async def handle_put(exchange: Exchange) -> Reply:
    """Handles CreateBucket (PUT /bucket)."""
    bucket = exchange.head.bucket
    if exchange.head.headers.get(_NAMESPACE, "global") != "global":
        raise InvalidArgument("s3.not_implemented", "Only the global namespace is supported.", header=_NAMESPACE)
    location, tags = await exchange.parse_body(_read_configuration, TAGGING_BYTES_MAX)
    if location and location != exchange.options.region and not exchange.options.any_region:
        raise InvalidArgument(
            "s3.illegal_location",
            f"The {location[:64]} location constraint is incompatible for the region specific endpoint this request "
            "was sent to.",
        )
    ownership, acl = read_ownership_header(exchange.head.headers), read_acl_headers(exchange.head.headers)
    locks = exchange.head.headers.get("x-amz-bucket-object-lock-enabled", "").lower() == "true"
    extra_actions = (*(_LOCKING if locks else ()), *((Action.PUT_BUCKET_TAGGING,) if tags else ()))
    documents = {VERSIONING: ENABLED, OBJECT_LOCK: encode_rule(LockRule())} if locks else {}
    documents |= {TAGGING: tags} if tags else {}
    facts = replace(exchange.caller.facts, location=location, bucket_tags=decode_tags(tags))
    caller = replace(exchange.caller, facts=facts)
    try:
        await exchange.objects.create_bucket(
            caller,
            bucket,
            ownership=ownership,
            acl=acl,
            then=extra_actions,
            documents=documents,
            deadline=exchange.deadline(),
        )
    except AlreadyExists as error:
        # MinIO's buckets belong to all who may create them.
        if error.fields.get("as_minio") or exchange.objects.is_minio_compatible(bucket):
            raise AlreadyExists("objects.bucket_owned_by_you", "The bucket already exists.", bucket=bucket) from None
        if error.code != "objects.bucket_owned_by_you" or exchange.options.region != FIRST_REGION:
            raise
        await _require_same_acl(exchange, acl)
        if tags and await exchange.read_document(TAGGING) not in {b"", tags}:
            raise
        if ownership is not None:
            await exchange.access.set_ownership(exchange.caller, bucket, ownership, deadline=exchange.deadline())
        if locks:
            await _enable_object_lock(exchange)
        if tags:
            await exchange.store_document(TAGGING, tags)
    return Reply(headers={"Location": f"/{bucket}"})


async def _enable_object_lock(exchange: Exchange) -> None:
    """Enables versioning and Object Lock, unless the bucket already has a lock configuration."""
    caller, bucket = exchange.caller, exchange.head.bucket
    if not (await exchange.objects.bucket(caller, bucket, action=None, deadline=exchange.deadline())).locks:
        await exchange.objects.set_versioning(caller, bucket, Versioning.ENABLED, deadline=exchange.deadline())
        await exchange.store_document(OBJECT_LOCK, encode_rule(LockRule()))


async def _require_same_acl(exchange: Exchange, requested: AclSpec | None) -> None:
    """Raises AlreadyExists unless the existing bucket has the requested ACL.

    Only the bucket's owner gets here. It may repeat its request even if no policy lets it read the ACL.
    """
    existing = await exchange.access.bucket_acl(CLUSTER, exchange.head.bucket, deadline=exchange.deadline())
    spec = requested or AclSpec(canned=Canned.PRIVATE)
    if existing.acl != spec.acl(existing.owner, existing.owner):
        raise AlreadyExists(
            "objects.bucket_exists",
            "The bucket already exists with a different access control list.",
            bucket=exchange.head.bucket,
        )


def _read_configuration(data: bytes) -> Work[tuple[str, bytes]]:
    """Parses a CreateBucketConfiguration into its region and encoded tags. Either may be empty.

    Raises InvalidArgument.
    """
    if not data.strip():
        return "", b""
    tree = yield from parse_document(data, "CreateBucketConfiguration")
    sets = children(tree, "Tags")
    if len(sets) > 1 or any(child.children and child.name != "Tags" for child in tree.children):
        raise malformed_xml_error(
            "only LocationConstraint and one Tags element are allowed; directory buckets are not supported"
        )
    tags = parse_tag_elements(sets[0], BUCKET_TAGS_MAX) if sets else {}
    return (find_child_text(tree, "LocationConstraint") or "").strip(), encode_tags(tags)
