"""The Browsing service, which lists, restores and deletes object versions, and creates and revokes share links.

A share link is a presigned S3 URL that lets anyone read one object for a limited time. It is signed with an access key
of the bucket's owner. That key's secret never leaves the node.
"""

import re
from dataclasses import field

from dwd.api.admin.bucket_owner import require_owner_can_read
from dwd.api.admin.context import OPERATOR, TRANSFER_SECONDS, AdminContext
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.users import read_user
from dwd.base import gates, subjects
from dwd.base.errors import Busy, Conflict, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.base.limits import LIST_PAGE_MAX
from dwd.base.units import format_duration
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.iam.entities import GENERATION, STS_USER, Entity
from dwd.meta.core.control.rows import Standing
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.events import record
from dwd.meta.records import Records
from dwd.net.keys.access_keys import PURPOSE, decrypt_secret
from dwd.net.rpc.guard import peer_of
from dwd.objects.context import object_info
from dwd.objects.core.names import KEY, NULL
from dwd.objects.encryption import NOT_ENCRYPTED
from dwd.objects.revoked_links import (
    CREATOR,
    LINK_ID_DIGITS,
    LINK_SECONDS_MAX,
    REVOKED_LINKS,
    REVOKED_MS,
    SHARED_EVENT,
    Revocation,
    compute_creator_id,
    link_id,
    replicate_revocations,
)
from dwd.objects.s3client.core.address import ServerAddress, normalize_endpoint
from dwd.objects.s3client.core.requests import Keys, Request, Signer
from dwd.objects.shared_links import SharedLink, remember_link
from dwd.objects.values import NO_CONDITION, CopySource, Deletion, ObjectInfo, Precondition, Sighting, VersionRequest
from dwd.pb.admin.v1 import browsing_pb2 as pb
from dwd.pb.admin.v1 import browsing_pb2_grpc

KEY_CHARACTERS_SHOWN = 200
REVOKED_MAX = 900
"""The most revocations that nodes of release 1.5 can know of at once.

They read only the first page of the stored revocations. The limit is below the page size, so that revocations
that are added concurrently also fit in that page.
"""


@frozen
class Link:
    url: str = field(repr=False)
    expires_unix_ms: int
    access_key: str


class BrowsingServicer(Servicer, browsing_pb2_grpc.BrowsingServicer):
    async def ListObjectVersions(
        self, request: pb.ListObjectVersionsRequest, context: Context
    ) -> pb.ListObjectVersionsReply:
        objects, deadline = self._context.objects, self._context.deadline()
        query = VersionRequest(
            bucket=request.bucket,
            prefix=request.prefix,
            delimiter="" if request.exact else request.delimiter,
            after_key=request.after_key,
            after_version=request.after_version,
            limit=min(request.limit or LIST_PAGE_MAX, LIST_PAGE_MAX),
        )
        page = await objects.list_versions(OPERATOR, query, deadline=deadline)
        bucket = await objects.bucket(OPERATOR, request.bucket, deadline=deadline)
        reply = pb.ListObjectVersionsReply(prefixes=page.prefixes, versioning=bucket.versioning.name.lower())
        for version in page.versions:
            if not request.exact or version.object.key == request.prefix:
                entry = _describe_version(version.object, latest=version.latest, marker=version.marker)
                entry.writer_user, entry.writer_key = version.writer.user, version.writer.key
                reply.versions.append(entry)
        # A key comes before all others that begin with it, so its versions end where another key begins.
        if not request.exact or page.next_key == request.prefix:
            reply.next_key, reply.next_version = page.next_key, page.next_version
        return reply

    async def RestoreObjectVersion(self, request: pb.RestoreObjectVersionRequest, context: Context) -> pb.ObjectVersion:
        objects, bucket, key = self._context.objects, request.bucket, request.key
        if not request.version:
            hint = "run `dwctl object versions` to list versions"
            raise InvalidArgument("objects.invalid_version", "no version to restore was specified", hint=hint)
        earlier = await objects.head(OPERATOR, bucket, key, version=request.version, deadline=self._context.deadline())
        restored = await objects.copy(
            OPERATOR,
            CopySource(bucket=bucket, key=key, version=request.version),
            bucket,
            key,
            precondition=_build_precondition(request),
            # An encrypted version stays encrypted, even if the bucket does not encrypt by default.
            encryption=None if earlier.encryption == NOT_ENCRYPTED else earlier.encryption,
            deadline=self._context.deadline(TRANSFER_SECONDS),
        )
        return _describe_version(restored, latest=True, marker=False)

    async def DeleteListedObject(
        self, request: pb.DeleteListedObjectRequest, context: Context
    ) -> pb.DeleteListedObjectReply:
        """Deletes an object or one of its versions, unless its ETag has changed since the caller listed it."""
        objects, bucket, key, deadline = self._context.objects, request.bucket, request.key, self._context.deadline()
        KEY.check(key)
        is_versioned = (await objects.bucket(OPERATOR, bucket, deadline=deadline)).versioning is not Versioning.OFF
        if not request.version or not is_versioned:
            seen = Sighting(etag=request.seen_etag)
            deletion = await objects.delete_seen(
                OPERATOR, bucket, key, seen, version=request.version, deadline=deadline
            )
        elif request.version == NULL:
            deletion = await _delete_null_version(self._context, request, deadline)
        else:
            deletion = await objects.delete_version(OPERATOR, bucket, key, request.version, deadline=deadline)
        return pb.DeleteListedObjectReply(existed=deletion.existed)

    async def ShareObject(self, request: pb.ShareObjectRequest, context: Context) -> pb.SharedObject:
        link = await create_share_link(
            self._context,
            request.bucket,
            request.key,
            version=request.version,
            seconds=request.seconds,
            endpoint=request.endpoint,
            by=str(peer_of(context)),
        )
        return pb.SharedObject(
            url=link.url,
            expires_unix_ms=link.expires_unix_ms,
            access_key=link.access_key,
            link_id=link_id_of_url(link.url),
        )

    async def UnshareObject(self, request: pb.UnshareObjectRequest, context: Context) -> pb.UnshareObjectReply:
        await revoke_share_link(self._context, request.link_id, by=str(peer_of(context)))
        federation = self._context.meta.view.federation()
        others = federation.other_regions() if federation else ()
        return pb.UnshareObjectReply(other_regions=[region.name for region in others if not region.witness])


async def create_share_link(
    context: AdminContext,
    bucket: str,
    key: str,
    *,
    version: str,
    seconds: int,
    endpoint: str,
    by: str,
    keys: Keys | None = None,
) -> Link:
    """Creates a presigned link to an object. Raises InvalidArgument, NotFound, Conflict or Busy.

    The link is signed with `keys`. Without them, it is signed with a key of the bucket's owner, and ends when `by` is
    revoked. It is returned only after its creation is recorded in the cluster's event log.
    """
    if not 0 < seconds <= LINK_SECONDS_MAX:
        raise InvalidArgument(
            "share.lifetime", "the lifetime of a link must be between one second and seven days", hint="try 1h"
        )
    address = ServerAddress(
        endpoint=normalize_endpoint(endpoint or get_local_endpoint(context)), region=context.s3().region
    )
    deadline = context.deadline()
    _ = await context.objects.head(OPERATOR, bucket, key, version=version, deadline=deadline)
    query = [("versionId", version)] if version else []
    lifetime = ""
    if keys is None:
        lifetime = ", and ending with its creator"
        query.append((CREATOR, compute_creator_id(context.meta.view, by)))
        owner = (await context.objects.bucket(OPERATOR, bucket, deadline=deadline)).owner
        keys = await _find_signing_key(context, owner)
        await require_owner_can_read(context, owner, bucket, key, version)
    request = Request(method="GET", key=key, query=tuple(query))
    now = context.clock.unix_ms() // 1_000
    url = Signer(bucket).presign(request, address, keys, unix_seconds=now, lasts_seconds=seconds)
    text = f"created a link to {f'{bucket}/{key}'[:KEY_CHARACTERS_SHOWN]!r}, valid for {format_duration(seconds)}"
    text += f", signed with key {keys.access_key}{lifetime}; its id is {link_id_of_url(url)}"
    event = RecordEvent(kind=SHARED_EVENT, text=text, about=(subjects.bucket(bucket),), by=by)
    link = SharedLink(
        id=link_id_of_url(url),
        bucket=bucket,
        key=key,
        by=by,
        creator=dict(query).get(CREATOR, ""),
        access_key=keys.access_key,
        expires_unix_ms=(now + seconds) * 1_000,
    )
    await remember_link(context.meta, context.clock, link)
    await record(context.meta, event, deadline=context.deadline())
    return Link(url=url, expires_unix_ms=link.expires_unix_ms, access_key=keys.access_key)


def link_id_of_url(url: str) -> str:
    """Returns the id of a link that `create_share_link` has made."""
    return link_id(url.rpartition("=")[2])


async def revoke_share_link(context: AdminContext, link: str, *, by: str, limit: int = REVOKED_MAX) -> None:
    """Revokes the link with this id in all regions. Raises InvalidArgument.

    Until an upgrade from release 1.5 is finalized, raises Busy if its nodes already know of `limit` revocations.
    """
    if not re.fullmatch(f"[0-9a-f]{{{LINK_ID_DIGITS}}}", link):
        hint = "run `dwctl events --kind object.shared` to list link ids"
        raise InvalidArgument("share.id", f"a link id must be {LINK_ID_DIGITS} hex digits", hint=hint)
    now_ms = context.clock.unix_ms()
    event = RecordEvent(kind="object.unshared", text=f"link {link} was revoked", about=(), by=by)
    await replicate_revocations(context.meta, context.clock, {link: now_ms + REVOKED_MS})
    records = Records(REVOKED_LINKS, Revocation, meta=context.meta, clock=context.clock)
    await records.trim(0, spare=lambda revocation: revocation.until_unix_ms > now_ms)
    if context.meta.version(CONTROL_GROUP) >= gates.REPLICATED_REVOCATIONS:
        await record(context.meta, event, deadline=context.deadline())
    elif len([entry async for entry in records.each() if entry.name != link]) < limit:
        await records.put(link, Revocation(until_unix_ms=now_ms + REVOKED_MS), event=event)
    else:
        await record(context.meta, event, deadline=context.deadline())
        message = f"the link is revoked, but still works on nodes of release 1.5, which know of {limit} revocations"
        raise Busy(
            "share.too_many_revoked", message, hint="finish the upgrade, or disable the key that signed the link"
        )


async def _delete_null_version(
    context: AdminContext, request: pb.DeleteListedObjectRequest, deadline: float
) -> Deletion:
    """Deletes the version whose ID is "null", if it still has the ETag that the caller saw.

    Only this version needs the check, because a write can replace it while other versions never change.
    """
    query = HeadObject(bucket=request.bucket, key=request.key, version=NULL_VERSION)
    if (row := (await context.meta.read(query, deadline=deadline)).object) is None:
        return Deletion(existed=False)
    if object_info(row).etag != request.seen_etag:
        raise Conflict("objects.precondition_failed", "the object does not match the delete conditions")
    return await context.objects.delete_version(
        OPERATOR, request.bucket, request.key, NULL, expected_stamp=row.modified, deadline=deadline
    )


def _build_precondition(request: pb.RestoreObjectVersionRequest) -> Precondition:
    if not request.HasField("seen_etag"):
        return NO_CONDITION
    return Precondition(if_match=(request.seen_etag,)) if request.seen_etag else Precondition(if_none_match=("*",))


def _describe_version(info: ObjectInfo, *, latest: bool, marker: bool) -> pb.ObjectVersion:
    return pb.ObjectVersion(
        key=info.key,
        version=info.version,
        latest=latest,
        marker=marker,
        size=info.size,
        etag=info.etag,
        modified_unix_ms=info.modified_unix_ms,
    )


async def _find_signing_key(context: AdminContext, owner: str) -> Keys:
    """Returns the owner's newest active access key that has no limits, such as an expiry or a policy.

    The newest key is chosen because a key rotation removes it last. Raises Conflict if there is no such key.
    """
    account = await read_user(context, owner)
    await context.meta.refresh_view(deadline=context.deadline())
    unlimited = (
        key
        for key in account.keys
        if context.meta.view.iam_attributes(Entity.KEY, key.access_key).keys() <= {GENERATION}
    )
    usable = [key for key in unlimited if Standing.DISABLED not in {key.standing, account.user.standing}]
    if not usable:
        message = f"bucket owner {owner} has no active, unlimited access key to sign a link with"
        role_hint = "a role has created this bucket: presign the link with an S3 client"
        hint = role_hint if owner == STS_USER else f"run `dwctl key create {owner}` to create one"
        raise Conflict("share.no_key", message, hint=hint)
    row = max(usable, key=lambda key: key.created)
    secret = decrypt_secret(context.keyring().for_purpose(PURPOSE), row.access_key, row.sealed_secret)
    return Keys(access_key=row.access_key, secret_key=secret)


def get_local_endpoint(context: AdminContext) -> str:
    if context.s3().public_url:
        return context.s3().public_url
    federation = context.meta.view.federation()
    if federation is not None and federation.own.s3_url:
        return federation.own.s3_url
    row = context.meta.view.topology().node(context.node)
    port = row.addresses.s3.rpartition(":")[2] if row else ""
    return f"{context.s3().scheme}://{context.s3().host}:{port}"
