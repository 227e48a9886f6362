"""An object and the parts it was made of, without its bytes."""

from __future__ import annotations

from dwd.meta.core.shard.queries import GetObjectParts, ObjectAnswer
from dwd.objects.access.actions import Action
from dwd.objects.at_rest import check_customer_key
from dwd.objects.authorisation import visit
from dwd.objects.consistency import look
from dwd.objects.context import Context, object_info
from dwd.objects.core.checksums import parse_checksum
from dwd.objects.values import Attributes, Caller, PartFacts
from dwd.objects.version_ids import wanted_version


async def attributes(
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
    """Raises as `dwd.objects.read.head` does. The caller must be allowed to read the object and its attributes."""
    at = await visit(context, caller, bucket, deadline=deadline)
    name = await wanted_version(context, at.row, key, version, deadline=deadline)
    query = GetObjectParts(bucket=bucket, key=key, version=name, after=after, limit=limit)
    answer = await look(context, at, key, query.version, query, deadline=deadline)
    looked = ObjectAnswer(object=answer.object)
    found = at.found(Action.GET_OBJECT, key, looked, version=version)
    at.found(Action.GET_OBJECT_ATTRIBUTES, key, looked, version=version)
    if customer_key or found.sealing:
        check_customer_key(context.keys, at.row, key, found.sealing, customer_key)
    parts = (
        PartFacts(number=number, size=part.size, checksum=parse_checksum(part.checksum))
        for number, part in enumerate(answer.parts, start=after + 1)
    )
    return Attributes(object=object_info(found), parts=tuple(parts))
