"""Access control lists of buckets and objects.

Source: AWS "Access control list (ACL) overview": permissions, predefined groups, canned lists, at most 100 grants.
"""

from collections.abc import Iterable
from enum import Enum

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.objects.access.actions import Action
from dwd.objects.access.principals import Principal

GRANTS_MAX = 100
LOG_DELIVERY_SERVICE = "logging.s3.amazonaws.com"


class Permission(Enum):
    READ = "READ"
    WRITE = "WRITE"
    READ_ACP = "READ_ACP"
    WRITE_ACP = "WRITE_ACP"
    FULL_CONTROL = "FULL_CONTROL"


class Group(Enum):
    """The predefined S3 groups, identified by their URIs."""

    ALL_USERS = "http://acs.amazonaws.com/groups/global/AllUsers"
    AUTHENTICATED_USERS = "http://acs.amazonaws.com/groups/global/AuthenticatedUsers"
    LOG_DELIVERY = "http://acs.amazonaws.com/groups/s3/LogDelivery"


PUBLIC = frozenset({Group.ALL_USERS, Group.AUTHENTICATED_USERS})


@frozen(kw_only=False)
class Grant:
    """A permission given to a user name or a group."""

    grantee: str | Group
    permission: Permission


Acl = tuple[Grant, ...]
"""A list of grants. Group grants come first, because some clients expect that order."""


class Canned(Enum):
    """The canned ACLs of S3."""

    PRIVATE = "private"
    PUBLIC_READ = "public-read"
    PUBLIC_READ_WRITE = "public-read-write"
    AUTHENTICATED_READ = "authenticated-read"
    BUCKET_OWNER_READ = "bucket-owner-read"
    BUCKET_OWNER_FULL_CONTROL = "bucket-owner-full-control"
    LOG_DELIVERY_WRITE = "log-delivery-write"
    AWS_EXEC_READ = "aws-exec-read"


_TO_GROUPS = {
    Canned.PUBLIC_READ: (Grant(Group.ALL_USERS, Permission.READ),),
    Canned.PUBLIC_READ_WRITE: (Grant(Group.ALL_USERS, Permission.READ), Grant(Group.ALL_USERS, Permission.WRITE)),
    Canned.AUTHENTICATED_READ: (Grant(Group.AUTHENTICATED_USERS, Permission.READ),),
    Canned.LOG_DELIVERY_WRITE: (
        Grant(Group.LOG_DELIVERY, Permission.WRITE),
        Grant(Group.LOG_DELIVERY, Permission.READ_ACP),
    ),
}
_TO_BUCKET_OWNER = {
    Canned.BUCKET_OWNER_READ: Permission.READ,
    Canned.BUCKET_OWNER_FULL_CONTROL: Permission.FULL_CONTROL,
}

_OF_BUCKET = {
    Permission.READ: {Action.LIST_BUCKET, Action.LIST_BUCKET_VERSIONS, Action.LIST_BUCKET_MULTIPART_UPLOADS},
    Permission.WRITE: {Action.PUT_OBJECT, Action.DELETE_OBJECT},
    Permission.READ_ACP: {Action.GET_BUCKET_ACL},
    Permission.WRITE_ACP: {Action.PUT_BUCKET_ACL},
}
_OF_OBJECT = {
    Permission.READ: {Action.GET_OBJECT, Action.GET_OBJECT_VERSION, Action.GET_OBJECT_TORRENT},
    Permission.READ_ACP: {Action.GET_OBJECT_ACL, Action.GET_OBJECT_VERSION_ACL},
    Permission.WRITE_ACP: {Action.PUT_OBJECT_ACL, Action.PUT_OBJECT_VERSION_ACL},
}
_NEEDED_OF_BUCKET = {action: permission for permission, actions in _OF_BUCKET.items() for action in actions}
_NEEDED_OF_OBJECT = {action: permission for permission, actions in _OF_OBJECT.items() for action in actions}


def canned_acl(canned: Canned, owner: str, bucket_owner: str) -> Acl:
    """Expands a canned ACL into grants for a bucket or object that belongs to `owner`."""
    grants = [*_TO_GROUPS.get(canned, ()), Grant(owner, Permission.FULL_CONTROL)]
    permission = _TO_BUCKET_OWNER.get(canned)
    if permission is not None and bucket_owner != owner:
        grants.append(Grant(bucket_owner, permission))
    return tuple(grants)


def explicit_acl(grants: Iterable[Grant]) -> Acl:
    """Builds an ACL without duplicates. Raises InvalidArgument access.malformed_acl for too many grants."""
    acl = tuple(sorted(dict.fromkeys(grants), key=lambda grant: not isinstance(grant.grantee, Group)))
    if len(acl) > GRANTS_MAX:
        raise InvalidArgument("access.malformed_acl", f"The ACL has more than {GRANTS_MAX} grants")
    return acl


def is_public(acl: Acl) -> bool:
    """Returns whether the ACL grants access to all users or all authenticated users."""
    return any(grant.grantee in PUBLIC for grant in acl)


def find_grant(
    action: Action, principal: Principal, acl: Acl, *, on_bucket: bool, without_public: bool
) -> Grant | None:
    """Returns the grant that allows the action, if any. `without_public` ignores public grants.

    A bucket's ACL controls actions on the bucket itself, and also who may write or delete its objects. An object's ACL
    controls who may read that object, and who may read or change its ACL.
    """
    needed = (_NEEDED_OF_BUCKET if on_bucket else _NEEDED_OF_OBJECT).get(action)
    if needed is None:
        return None
    for grant in acl:
        if grant.permission is not needed and grant.permission is not Permission.FULL_CONTROL:
            continue
        if without_public and grant.grantee in PUBLIC:
            continue
        if _is_grantee(principal, grant.grantee):
            return grant
    return None


@frozen
class AclSpec:
    """A canned ACL, or explicit grants."""

    canned: Canned | None = None
    grants: tuple[Grant, ...] = ()
    addressed: frozenset[str] = frozenset()
    """The grantees that the request identified by email address. Each address is treated as a user name."""
    owner: str = ""
    """The owner that the request states, if any."""

    def acl(self, owner: str, bucket_owner: str) -> Acl:
        """Returns the ACL for a bucket or object of `owner`. Raises InvalidArgument access.malformed_acl."""
        if self.canned is not None:
            return canned_acl(self.canned, owner, bucket_owner)
        return explicit_acl(self.grants)


def _is_grantee(principal: Principal, grantee: str | Group) -> bool:
    match grantee:
        case Group.ALL_USERS:
            return True
        case Group.AUTHENTICATED_USERS:
            return bool(principal.user)
        case Group.LOG_DELIVERY:
            return principal.service == LOG_DELIVERY_SERVICE
        case str():
            return bool(grantee) and grantee == principal.user
