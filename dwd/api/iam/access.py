"""Decides who may call the IAM API, and what no caller may change.

Invariants: the grant is an attribute of a user, which only an operator sets. No policy expresses it. No call changes an
administrator, a user with the grant, or a user that the cluster or a directory manages.
"""

from dwd.api.iam.names import PREDEFINED
from dwd.base.errors import PermissionDenied
from dwd.meta.core.control.iam.details import IAM_API
from dwd.meta.core.control.iam.entities import DOCUMENT, Entity, is_ldap_user
from dwd.meta.view import ControlView
from dwd.objects.authentication import Credential
from dwd.objects.iam.child_keys import find_parent

_INTERNAL_PREFIXES = ("_", "dwd:", "dwd-audit-")


def require_grant(view: ControlView, credential: Credential) -> None:
    """Raises PermissionDenied unless the credential is an unrestricted key of a user with the grant."""
    caller = credential.caller
    if credential.session is not None or DOCUMENT in view.iam_attributes(Entity.KEY, caller.access_key):
        message = "sessions, and keys with a policy of their own, cannot call the IAM API"
        raise PermissionDenied("iam.denied", message, hint="use an access key without a policy")
    if parent := find_parent(view, caller.access_key):  # it could create keys that outlive it
        raise PermissionDenied(
            "iam.denied", "a key from the console or `mc admin` cannot call the IAM API", hint=f"use key {parent}"
        )
    if IAM_API not in view.iam_attributes(Entity.USER, caller.user):
        hint = f"no policy grants that, but an operator can run `dwctl user set {caller.user} --iam-api`"
        raise PermissionDenied("iam.denied", f"user {caller.user} may not call the IAM API", hint=hint)


def is_hidden(kind: Entity, name: str) -> bool:
    return kind is Entity.USER and name.startswith(_INTERNAL_PREFIXES)


def require_local_user(name: str) -> None:
    """Raises PermissionDenied for a name that the cluster or a directory manages, even if it is not in use yet."""
    if is_hidden(Entity.USER, name) or is_ldap_user(name.lower()):
        raise refusal(f"the user name {name[:64]} belongs to the cluster or its directory")


def require_changeable(view: ControlView, kind: Entity, name: str) -> None:
    """Raises PermissionDenied if changing the entity would change a protected user."""
    if kind is Entity.POLICY and name in PREDEFINED:
        raise PermissionDenied("iam.denied", f"policy {name} is predefined", hint="create a policy of your own")
    if kind is Entity.USER:
        require_local_user(name)
        if (row := view.user(name)) and (row.admin or IAM_API in view.iam_attributes(kind, name)):
            raise refusal(f"user {name} is an administrator or may call the IAM API")
    elif kind is not Entity.ROLE:
        reference = kind.reference(name)
        references = {reference, *map(Entity.GROUP.reference, view.iam_names(Entity.GROUP, reference))}
        for user in (*view.list_admin_users(), *view.iam_names(Entity.USER, IAM_API)):
            if not references.isdisjoint(view.iam_attributes(Entity.USER, user)):
                raise refusal(f"{kind.label} {name} applies to {user}, who is an administrator or may call the IAM API")


def refusal(reason: str) -> PermissionDenied:
    return PermissionDenied("iam.denied", reason, hint="only an operator can make this change, with dwctl")
