"""Links that let anybody read one object for a while (ADR 0099).

A link is a presigned S3 address. It is signed with a key of the bucket's owner, whose secret never leaves the node.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from dwd.admin.context import OPERATOR, AdminContext
from dwd.admin.users import user_view
from dwd.base import subjects
from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.units import DAY_SECONDS, format_duration
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.rows import Standing
from dwd.meta.events import record
from dwd.s3client.core.places import Place, check_endpoint
from dwd.s3client.core.requests import Keys, Request, Signer
from dwd.security.access_keys import PURPOSE, open_secret

LINK_SECONDS_MAX = 7 * DAY_SECONDS
"""Signature Version 4 allows no more."""
KEY_CHARACTERS_TOLD = 200


@dataclass(frozen=True, slots=True, kw_only=True)
class Link:
    url: str = field(repr=False)
    expires_unix_ms: int
    access_key: str


async def share(
    context: AdminContext, bucket: str, key: str, *, version: str, seconds: int, endpoint: str, by: str
) -> Link:
    """Makes a link, and none that the history does not know of. Raises InvalidArgument, NotFound, Conflict."""
    if not 0 < seconds <= LINK_SECONDS_MAX:
        raise InvalidArgument("share.lifetime", "a link lasts from one second to seven days", hint="try 1h")
    place = Place(endpoint=check_endpoint(endpoint or _own_endpoint(context)), region=context.s3.region)
    deadline = context.deadline()
    _ = await context.objects.head(OPERATOR, bucket, key, version=version, deadline=deadline)
    keys = await _keys_of(context, (await context.objects.bucket(OPERATOR, bucket, deadline=deadline)).owner)
    text = f"a link to {f'{bucket}/{key}'[:KEY_CHARACTERS_TOLD]!r} was made that lasts {format_duration(seconds)}"
    event = RecordEvent(
        kind="object.shared", text=f"{text}, with key {keys.access_key}", about=(subjects.bucket(bucket),), by=by
    )
    await record(context.meta, event, deadline=deadline)
    request = Request(method="GET", key=key, query=(("versionId", version),) if version else ())
    now = context.clock.unix_ms() // 1_000
    url = Signer(bucket).presign(request, place, keys, unix_seconds=now, lasts_seconds=seconds)
    return Link(url=url, expires_unix_ms=(now + seconds) * 1_000, access_key=keys.access_key)


async def _keys_of(context: AdminContext, owner: str) -> Keys:
    """Chooses the owner's newest key, which a rotation of keys removes last."""
    found = await user_view(context, owner)
    usable = [one for one in found.keys if Standing.DISABLED not in {one.standing, found.user.standing}]
    if not usable:
        message = f"{owner}, who owns the bucket, has no access key in force that could sign a link"
        raise Conflict("share.no_key", message, hint=f"`dwctl key create {owner}` makes one")
    row = max(usable, key=lambda one: one.created)
    secret = open_secret(context.keyring().for_purpose(PURPOSE), row.access_key, row.sealed_secret)
    return Keys(access_key=row.access_key, secret_key=secret)


def _own_endpoint(context: AdminContext) -> str:
    federation = context.meta.view.federation()
    if federation is not None and federation.own.s3_url:
        return federation.own.s3_url
    row = context.meta.view.topology().node(context.node)
    port = row.addresses.s3.rpartition(":")[2] if row else ""
    return f"{context.s3.scheme}://{context.s3.host}:{port}"
