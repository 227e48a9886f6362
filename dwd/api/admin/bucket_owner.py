"""Changes the owner of a bucket. No object is rewritten: `BucketRules.transfer` passes objects on as they are read."""

from collections.abc import Iterator

from dwd.api.admin import users
from dwd.api.admin.context import AdminContext
from dwd.api.admin.points import SYSTEM_BUCKETS
from dwd.base import gates
from dwd.base.errors import Conflict, InvalidArgument, NotFound, PermissionDenied
from dwd.base.formats.bucket_owners import OWNER_GRANT, OWNERS, encode_owners, list_former_owners
from dwd.base.ids import CONTROL_GROUP
from dwd.base.notifications import KIND as NOTIFICATION
from dwd.meta.core.command_versions import version_needed_error
from dwd.meta.core.control.commands import NO_QUOTA, Holder
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.view import ControlView
from dwd.net.middleware.current import record_audit_change
from dwd.objects.access.acl import Canned, canned_acl
from dwd.objects.access.decide import transfer_grants
from dwd.objects.access.owner_grant import build_grant_document, is_owner_granted
from dwd.objects.access.stored_format import ACL, POLICY, encode_acl, parse_bucket_rules
from dwd.objects.iam.policies import PolicyReader
from dwd.objects.values import Caller
from dwd.runtime.turns import run_in_steps


async def change_owner(context: AdminContext, bucket: str, owner: str, *, granted: bool = True) -> str:
    """Gives the bucket to a user, and returns its previous owner. It is safe to repeat after a failure.

    Without `granted`, the user counts only as the bucket's creator.
    Raises NotFound, InvalidArgument, or Conflict on a concurrent change.
    """
    meta = context.meta
    await users.read_user(context, owner)
    await meta.refresh_view(deadline=context.deadline())
    documents, row = meta.view.documents(bucket), meta.view.bucket(bucket)
    if row is None:
        raise NotFound("objects.no_such_bucket", f"bucket {bucket[:63]!r} not found", hint="see `dwctl bucket list`")
    was_granted, grant = is_owner_granted(row.owner, documents), build_grant_document(owner, granted=granted)
    if (row.owner, was_granted) == (owner, granted):
        return owner
    if grant and not granted and meta.version(CONTROL_GROUP) < gates.OWNER_GRANTS:
        raise version_needed_error("an owner without a grant", gates.OWNER_GRANTS)
    if any(is_system(meta.view, bucket) for is_system in await SYSTEM_BUCKETS.load_active(context)):
        raise InvalidArgument("bucket.managed", f"the cluster manages bucket {bucket}", hint="name another bucket")
    changes = {}
    if row.owner != owner:
        changes = {ACL: await _transfer_acl(row, documents[ACL], owner)} if ACL in documents else {}
        changes[OWNERS] = encode_owners({*list_former_owners(documents), row.owner}, owner)
    if grant != documents.get(OWNER_GRANT, b""):  # it comes last, because the former owner would gain from its removal
        changes[OWNER_GRANT] = grant
    for kind, document in changes.items():
        await meta.set_bucket_document(
            bucket, kind, document, fenced=False, replaces=documents.get(kind, b""), deadline=context.deadline()
        )
    record_audit_change("owner", row.owner, owner)
    if was_granted != granted:
        record_audit_change("owner_grant", str(was_granted).lower(), str(granted).lower())
    await meta.freshness.refresh_or_expire()
    return row.owner


def list_consequences(view: ControlView, bucket: str, former: str, owner: str) -> Iterator[str]:
    """Yields what an admin should check after the change."""
    documents = view.documents(bucket)
    if former == owner:
        return
    if POLICY in documents:
        yield f"the bucket policy stays, and may still let {former} in: see `dwctl access who {bucket}`"
    if NOTIFICATION in documents:
        yield "notifications still go to the same webhooks"
    if "logging" in documents:
        yield f"access logs are now written as {owner}, who must own the target bucket or be allowed by its policy"
    if view.quota(Holder.USER, owner) != NO_QUOTA or view.federal_quota(Holder.USER, owner) != NO_QUOTA:
        yield f"the bucket now counts toward a quota: see `dwctl user quota {owner}`"


async def require_owner_can_read(context: AdminContext, owner: str, bucket: str, key: str, version: str) -> None:
    """Raises Conflict share.no_key if the owner has only created the bucket, and its policies do not allow the read."""
    view = context.meta.view
    if is_owner_granted(owner, view.documents(bucket)):
        return
    rights = await PolicyReader(view).build_user_rights(view.iam_attributes(Entity.USER, owner))
    if rights is None or rights.has_own_buckets:  # a trial lacks the link's TLS and address, which policies may test
        return
    caller = Caller(user=owner, access_key="", admin=False, rights=rights)
    try:
        await context.objects.head(caller, bucket, key, version=version, deadline=context.deadline())
    except PermissionDenied:
        message = f"{owner} has created bucket {bucket} but may not read the object, so its key cannot sign a link"
        raise Conflict("share.no_key", message, hint=f"run `dwctl bucket set {bucket} --owner USER`") from None


async def _transfer_acl(row: BucketRow, document: bytes, owner: str) -> bytes:
    rules = await run_in_steps(parse_bucket_rules(row.name, row.owner, {ACL: document}))
    acl = transfer_grants(rules.acl, frozenset({row.owner}), owner)
    return b"" if acl == canned_acl(Canned.PRIVATE, owner, owner) else encode_acl(acl)
