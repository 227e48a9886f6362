"""Allows or denies a request, based on policies, ownership, ACLs and the public access block.

The first step that applies decides:

1. Deny if an identity policy denies the request, or if the policy of the access key or session does not allow it.
2. Allow the bucket's owner to manage the bucket policy, so that no policy can lock everyone out.
3. Deny if the bucket policy denies it, even for the owner.
4. Allow if an identity policy allows it.
5. Deny everyone but the owner and services if the bucket policy is public and RestrictPublicBuckets is set.
6. Allow owners, and whatever the bucket policy or an ACL allows. Deny everything else.

A bucket policy grants nothing on objects that the bucket's owner does not own. The bucket's owner may delete such
objects but not read them.

A bucket's owner counts as such only if an operator gave it the bucket, or while it has the policy `_own-buckets`.
Otherwise it has just created the bucket, and is treated like any other user.

When writes in two regions conflict, one version may be moved to a separate object key. A request on that key must also
be allowed on the original key, so that the original key's policies still protect the data.

A session may have an email address that its identity provider has not verified. The request must then be allowed both
with and without that address, so the address can only take access away.

Source: AWS "How Amazon S3 authorizes a request", "Policy evaluation logic".
"""

from dataclasses import replace
from enum import Enum

from dwd.base.conflict_keys import CONFLICT_MARK, strip_conflict_suffixes
from dwd.base.frozen import frozen
from dwd.objects.access.acl import Acl, Grant, find_grant
from dwd.objects.access.actions import Action
from dwd.objects.access.context import Context
from dwd.objects.access.ownership import Ownership
from dwd.objects.access.policy import Policy
from dwd.objects.access.principals import ROLE, Principal
from dwd.objects.access.public import NOTHING_BLOCKED, PublicAccessBlock
from dwd.objects.access.rights import Rights


class Reason(Enum):
    """The human-readable reason for a decision."""

    IDENTITY_DENIES = "a policy of the caller denies it"
    OUTSIDE_LIMIT = "the policy of the key or session does not allow it"
    IDENTITY_ALLOWS = "a policy of the caller allows it"
    EVERY_USER = "every user may do this"
    OWN_BUCKETS = "the policy _own-buckets allows it"
    KEEPS_POLICY = "the bucket owner can always read, replace and delete the bucket policy"
    POLICY_DENIES = "the bucket policy denies it"
    KEPT_PRIVATE = "the bucket policy is public, so the public access block restricts access to the owner"
    OWNS_BUCKET = "the caller owns the bucket"
    OWNS_OBJECT = "the caller owns the object"
    OWNS_UPLOAD = "the caller owns the upload"
    ADMINISTRATOR = "the caller is an administrator"
    POLICY_ALLOWS = "the bucket policy allows it"
    BUCKET_ACL = "the bucket ACL grants it"
    OBJECT_ACL = "the object ACL grants it"
    NOT_ALLOWED = "no policy or ACL allows it"


@frozen(kw_only=False)
class Decision:
    allowed: bool
    reason: Reason
    statement: str = ""
    """The label of the deciding policy statement, if any."""
    absent_keys: tuple[str, ...] = ()
    """The condition keys that the policy tests for this action, but that dwd never sets.

    They are used only to explain the decision.
    """

    def __str__(self) -> str:
        named = f" ({self.statement})" if self.statement else ""
        return f"{'allowed' if self.allowed else 'denied'}: {self.reason.value}{named}"


@frozen
class BucketRules:
    """A bucket's access rules. `dwd.objects.access.public` computes `policy_is_public`."""

    owner: str
    ownership: Ownership = Ownership.ENFORCED
    policy: Policy | None = None
    policy_is_public: bool = False
    acl: Acl = ()
    block: PublicAccessBlock = NOTHING_BLOCKED
    former_owners: frozenset[str] = frozenset()
    is_owner_granted: bool = True
    """Whether an operator gave the bucket to its owner."""

    def transfer(self, stored: ObjectRules) -> ObjectRules:
        """Returns an object's owner and ACL, with the bucket's owner in the place of its former owners."""
        if not self.former_owners:
            return stored
        owner = self.owner if stored.owner in self.former_owners else stored.owner
        return replace(stored, owner=owner, acl=transfer_grants(stored.acl, self.former_owners, self.owner))


@frozen
class ObjectRules:
    """The owner and ACL of an object or upload."""

    owner: str
    acl: Acl = ()


@frozen
class Request:
    """A request to authorize.

    `found` has the owner and ACL of the existing object or upload at `key`, if the action depends on them.
    """

    action: Action
    principal: Principal
    context: Context
    bucket: str
    key: str | None = None
    found: ObjectRules | None = None
    rights: Rights | None = None

    @property
    def resource(self) -> str:
        """The resource's ARN without the `arn:aws:s3:::` prefix."""
        return self.bucket if self.key is None else f"{self.bucket}/{self.key}"

    @property
    def has_own_buckets(self) -> bool:
        return self.rights is None or self.rights.has_own_buckets

    @property
    def owns_objects(self) -> bool:
        return self.rights is None or self.rights.owns_objects

    def has_owner_rights(self, rules: BucketRules) -> bool:
        user = self.principal.user
        return self.principal.admin or (
            bool(user) and user == rules.owner and (rules.is_owner_granted or self.has_own_buckets)
        )

    def with_unverified_email(self) -> Request | None:
        """Returns the request with a role session's unverified email as `jwt:email`, or None if there is none."""
        context = self.context.with_unverified_email() if self.principal.user.startswith(ROLE) else None
        return None if context is None else replace(self, context=context)


_POLICY_ACTIONS = frozenset({Action.GET_BUCKET_POLICY, Action.PUT_BUCKET_POLICY, Action.DELETE_BUCKET_POLICY})
_ON_UPLOADS = frozenset({Action.ABORT_MULTIPART_UPLOAD, Action.LIST_MULTIPART_UPLOAD_PARTS})
_BUCKET_OWNER_ACTIONS = _ON_UPLOADS | {
    Action.BYPASS_GOVERNANCE_RETENTION,
    Action.DELETE_OBJECT,
    Action.DELETE_OBJECT_VERSION,
    Action.PUT_OBJECT,
}
"""The object actions that the bucket's owner controls, regardless of who owns the object."""


def transfer_grants(acl: Acl, former: frozenset[str], owner: str) -> Acl:
    return tuple(dict.fromkeys(Grant(owner, grant.permission) if grant.grantee in former else grant for grant in acl))


def decide_access(request: Request, rules: BucketRules) -> Decision:
    """Allows or denies a request on an existing bucket. Raises InvalidArgument access.value_too_long."""
    owns = request.has_owner_rights(rules)
    if request.rights is not None and (refusal := _find_identity_denial(request, request.rights)):
        return refusal
    if owns and request.action in _POLICY_ACTIONS:
        return Decision(allowed=True, reason=Reason.KEEPS_POLICY)
    decision = _find_bucket_denial(request, rules, owns=owns) or _decide_by_bucket(request, rules, owns=owns)
    if not decision.allowed and decision.reason is not Reason.POLICY_DENIES:
        decision = _find_identity_permission(request) or decision
    if decision.allowed and (with_email := request.with_unverified_email()):
        decision = decide_access(with_email, rules)
    has_policies = rules.policy is not None or request.rights is not None
    if not has_policies or not decision.allowed or request.key is None or CONFLICT_MARK not in request.key:
        return decision
    original = strip_conflict_suffixes(request.key)
    return decision if original is None else decide_access(replace(request, key=original), rules)


def decide_cluster_access(request: Request) -> Decision:
    """Allows or denies an action that targets no existing bucket, such as CreateBucket."""
    if (with_email := request.with_unverified_email()) and not (decision := decide_cluster_access(with_email)).allowed:
        return decision
    rights = request.rights
    if rights is not None and (refusal := _find_identity_denial(request, rights)):
        return refusal
    if request.principal.admin:
        return Decision(allowed=True, reason=Reason.ADMINISTRATOR)
    is_creation = request.action is Action.CREATE_BUCKET
    if request.principal.user and not is_creation and not (rights and rights.as_minio):
        return Decision(allowed=True, reason=Reason.EVERY_USER)  # the listing shows only what the user can use
    if request.principal.user and request.has_own_buckets:
        return Decision(allowed=True, reason=Reason.OWN_BUCKETS)
    return _find_identity_permission(request) or Decision(allowed=False, reason=Reason.NOT_ALLOWED)


def _find_identity_denial(request: Request, rights: Rights) -> Decision | None:
    """Returns a denial if the caller's own policies forbid the request. No bucket policy or ACL overrides it."""
    arguments = request.action, request.principal, request.resource, request.context
    for policy in (rights.attached, *rights.limits):
        if denied := policy.find_deny(*arguments):
            return Decision(allowed=False, reason=Reason.IDENTITY_DENIES, statement=denied.label)
    if any(limit.find_allow(*arguments) is None for limit in rights.limits):
        return Decision(allowed=False, reason=Reason.OUTSIDE_LIMIT)
    return None


def _find_identity_permission(request: Request) -> Decision | None:
    if request.rights is None:
        return None
    allowed = request.rights.attached.find_allow(request.action, request.principal, request.resource, request.context)
    return Decision(allowed=True, reason=Reason.IDENTITY_ALLOWS, statement=allowed.label) if allowed else None


def _find_bucket_denial(request: Request, rules: BucketRules, *, owns: bool) -> Decision | None:
    """Returns the denial by the bucket policy or the public access block, if any."""
    if rules.policy is None:
        return None
    denied = rules.policy.find_deny(request.action, request.principal, request.resource, request.context)
    if denied is not None:
        return Decision(allowed=False, reason=Reason.POLICY_DENIES, statement=denied.label)
    if rules.block.restrict_public_buckets and rules.policy_is_public and not (owns or request.principal.service):
        return Decision(allowed=False, reason=Reason.KEPT_PRIVATE)
    return None


def _decide_by_bucket(request: Request, rules: BucketRules, *, owns: bool) -> Decision:
    action, principal, object_rules = request.action, request.principal, request.found
    if principal.admin:
        return Decision(allowed=True, reason=Reason.ADMINISTRATOR)
    can_own = bool(principal.user) and not principal.user.startswith(ROLE)  # a role's sessions differ in their rights
    owns_object = object_rules is not None and can_own and object_rules.owner == principal.user
    if _has_other_owner(request, rules) and (not owns_object or request.owns_objects):
        if owns_object:
            return Decision(allowed=True, reason=Reason.OWNS_OBJECT)
    elif owns:
        return Decision(allowed=True, reason=Reason.OWNS_BUCKET if rules.is_owner_granted else Reason.OWN_BUCKETS)
    elif owns_object and action in _ON_UPLOADS and _may_have_started_upload(request, rules):
        return Decision(allowed=True, reason=Reason.OWNS_UPLOAD)
    elif rules.policy is not None:
        allowed = rules.policy.find_allow(action, principal, request.resource, request.context)
        if allowed is not None:
            return Decision(allowed=True, reason=Reason.POLICY_ALLOWS, statement=allowed.label)
    return _decide_by_acl(request, rules, owns=owns)


def _may_have_started_upload(request: Request, rules: BucketRules) -> bool:
    """Uploads of administrators count as those of the bucket's owner, so that owner must also be allowed to write."""
    if request.principal.user != rules.owner:
        return True
    return decide_access(replace(request, action=Action.PUT_OBJECT, found=None), rules).allowed


def _has_other_owner(request: Request, rules: BucketRules) -> bool:
    """Returns whether the object has a different owner than its bucket, and that owner controls the action."""
    object_rules = request.found
    return (
        object_rules is not None
        and object_rules.owner != rules.owner
        and rules.ownership is not Ownership.ENFORCED
        and request.action not in _BUCKET_OWNER_ACTIONS
    )


def _decide_by_acl(request: Request, rules: BucketRules, *, owns: bool) -> Decision:
    if rules.ownership is not Ownership.ENFORCED:
        action, principal, object_rules = request.action, request.principal, request.found
        ignore_public = rules.block.ignore_public_acls
        bucket_acl, object_acl = rules.acl, object_rules.acl if object_rules else ()
        is_creator = not owns and principal.user == rules.owner
        if is_creator or (not request.owns_objects and object_rules and principal.user == object_rules.owner):
            # Canned ACLs name the owners, so such a grant is only ownership in another form.
            object_acl = tuple(grant for grant in object_acl if grant.grantee != principal.user)
            bucket_acl = tuple(grant for grant in bucket_acl if grant.grantee != rules.owner)
        if find_grant(action, principal, bucket_acl, on_bucket=True, without_public=ignore_public):
            return Decision(allowed=True, reason=Reason.BUCKET_ACL)
        if object_acl and find_grant(action, principal, object_acl, on_bucket=False, without_public=ignore_public):
            return Decision(allowed=True, reason=Reason.OBJECT_ACL)
    return Decision(allowed=False, reason=Reason.NOT_ALLOWED)
