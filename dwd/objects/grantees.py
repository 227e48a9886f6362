"""Validates requested ACLs: the bucket must allow them, and their grantees must exist."""

from dwd.base.errors import InvalidArgument, PermissionDenied
from dwd.meta.core.control.queries import GetUser
from dwd.objects.access.acl import Acl, AclSpec, Group, is_public
from dwd.objects.access.decide import BucketRules
from dwd.objects.access.ownership import Ownership
from dwd.objects.context import Context


async def resolve_requested_acl(
    context: Context, rules: BucketRules, wish: AclSpec, owner: str, *, deadline: float
) -> Acl:
    """Validates the requested ACL `wish`, and returns its grants for a bucket or object of `owner`.

    Raises InvalidArgument objects.acl_not_supported, objects.no_such_grantee, objects.no_such_address or
    access.malformed_acl, and PermissionDenied objects.public_blocked or objects.access_denied.
    """
    if rules.ownership is Ownership.ENFORCED:
        raise InvalidArgument("objects.acl_not_supported", "The bucket does not allow ACLs")
    if wish.owner and wish.owner != owner:
        raise PermissionDenied("objects.access_denied", "the ACL specifies a different owner")
    acl = wish.acl(owner, rules.owner)
    if rules.block.block_public_acls and is_public(acl):
        raise public_blocked_error("ACLs", "BlockPublicAcls")
    known_users = {owner, rules.owner}
    for grant in acl:
        if isinstance(grant.grantee, Group) or grant.grantee in known_users:
            continue
        if not await is_user(context, grant.grantee, deadline=deadline):
            if grant.grantee in wish.addressed:
                raise InvalidArgument(
                    "objects.no_such_address", "The e-mail address you provided does not match any account on record."
                )
            raise InvalidArgument("objects.no_such_grantee", "Invalid id", argument_name="CanonicalUser/ID")
        known_users.add(grant.grantee)
    return acl


def refuse_former_owners(rules: BucketRules, wish: AclSpec) -> None:
    """Raises InvalidArgument for an object's grant that `BucketRules.transfer` would give to somebody else."""
    for grant in wish.grants:
        if grant.grantee in rules.former_owners:
            message = f"An object ACL cannot name {grant.grantee}, a former owner of the bucket. Use a policy."
            raise InvalidArgument("objects.no_such_grantee", message, argument_name="CanonicalUser/ID")


def is_ignored_acl(context: Context, bucket: str, ownership: Ownership, acl: AclSpec) -> bool:
    """Returns whether the ACL is accepted without effect: a canned one, in a MinIO-compatible bucket without ACLs."""
    return acl.canned is not None and ownership is Ownership.ENFORCED and context.rules.is_minio_compatible(bucket)


async def is_user(context: Context, name: str, *, deadline: float) -> bool:
    """Returns whether the user exists. Queries the control Raft group if this node's replica has no such user."""
    if context.meta.view.user(name) is not None:
        return True
    return (await context.meta.read(GetUser(name=name), deadline=deadline)).user is not None


def public_blocked_error(what: str, setting: str) -> PermissionDenied:
    return PermissionDenied(
        "objects.public_blocked",
        f"Access Denied because public {what} are blocked by the {setting} setting of the bucket's public access block",
        hint="change the public access block first",
    )
