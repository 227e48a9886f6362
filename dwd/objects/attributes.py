"""Implements GetObjectAttributes, which returns an object's metadata and parts."""

from dwd.meta.core.shard.queries import GetObjectParts, ObjectAnswer
from dwd.objects.access.actions import Action
from dwd.objects.at_rest import check_customer_key
from dwd.objects.authorisation import load_bucket_access
from dwd.objects.consistency import read_at_consistency_level
from dwd.objects.context import Context, object_info
from dwd.objects.core.checksums import parse_checksum
from dwd.objects.values import Attributes, Caller, PartFacts
from dwd.objects.version_ids import resolve_requested_version


async def get_object_attributes(
    context: Context,
    caller: Caller,
    bucket: str,
    key: str,
    *,
    customer_key: bytes = b"",
    version: str = "",
    after: int = 0,
    limit: int = 1_000,
    deadline: float,
) -> Attributes:
    """Returns an object's metadata and a page of its parts. Raises as `dwd.objects.read.head` does.

    The caller must be allowed to read both the object and its attributes.
    """
    access = await load_bucket_access(context, caller, bucket, deadline=deadline)
    version_id = await resolve_requested_version(context, access.row, key, version, deadline=deadline)
    query = GetObjectParts(bucket=bucket, key=key, version=version_id, after=after, limit=limit)
    answer = await read_at_consistency_level(context, access, key, query.version, query, deadline=deadline)
    object_answer = ObjectAnswer(object=answer.object)
    row = access.authorize_object(Action.GET_OBJECT, key, object_answer, version=version)
    access.authorize_object(Action.GET_OBJECT_ATTRIBUTES, key, object_answer, version=version)
    if customer_key or row.sealing:
        check_customer_key(context.keys, access.row, key, row.sealing, customer_key)
    parts = (
        PartFacts(number=number, size=part.size, checksum=parse_checksum(part.checksum))
        for number, part in enumerate(answer.parts, start=after + 1)
    )
    return Attributes(object=object_info(row), parts=tuple(parts))
