"""Authorizes requests. This is the only place where the object API allows or denies a request.

A fast path allows every request of the bucket's owner and of administrators. It applies only if the caller has no
policy but `_own-buckets`, the bucket has none, and no object can have another owner. Otherwise `dwd.objects.access`
decides. The rights of cluster operators are in `dwd.api.plugins.access`.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace

from dwd.base.errors import PermissionDenied
from dwd.base.frozen import fast_dataclass
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.queries import ObjectAnswer
from dwd.meta.core.shard.rows import ObjectRow, UploadRow
from dwd.meta.view import ControlView
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import BucketRules, Decision, ObjectRules, Reason, Request, decide_access
from dwd.objects.access.facts import NOTHING_SAID, Said, build_condition_context
from dwd.objects.access.ownership import Ownership
from dwd.objects.access.policy import Policy
from dwd.objects.access.prefixes import allows_all
from dwd.objects.access.principals import ACCOUNT, DELETED, Principal
from dwd.objects.access.stored_format import OWNERSHIP, POLICY
from dwd.objects.context import Context, bucket_row, require_object, require_region_not_removed
from dwd.objects.core.headers import decode_headers, initiator_of
from dwd.objects.iam.generations import predates_user, read_object_rules
from dwd.objects.values import Caller, ObjectHeaders

EXPECTED_OWNER = "x-amz-expected-bucket-owner"
EXPECTED_SOURCE_OWNER = "x-amz-source-expected-bucket-owner"
OF_VERSIONS = {
    Action.DELETE_OBJECT: Action.DELETE_OBJECT_VERSION,
    Action.DELETE_OBJECT_TAGGING: Action.DELETE_OBJECT_VERSION_TAGGING,
    Action.GET_OBJECT: Action.GET_OBJECT_VERSION,
    Action.GET_OBJECT_ACL: Action.GET_OBJECT_VERSION_ACL,
    Action.GET_OBJECT_ATTRIBUTES: Action.GET_OBJECT_VERSION_ATTRIBUTES,
    Action.GET_OBJECT_TAGGING: Action.GET_OBJECT_VERSION_TAGGING,
    Action.PUT_OBJECT_ACL: Action.PUT_OBJECT_VERSION_ACL,
    Action.PUT_OBJECT_TAGGING: Action.PUT_OBJECT_VERSION_TAGGING,
}
"""Maps each action to its counterpart for requests with a version ID."""


@fast_dataclass
class BucketAccess:
    """Authorizes one caller's actions on one bucket.

    If `rules` is None, every action is allowed, and the bucket's owner owns every object.
    """

    row: BucketRow
    caller: Caller
    rules: BucketRules | None
    is_minio_compatible: Callable[[str], bool] | None = None
    """A function that returns whether a bucket follows MinIO's rules.

    In such a bucket, a caller needs only read permission to learn that a key is missing.
    """
    view: ControlView | None = None
    """It tells a user from earlier users of the same name. Decisions about an existing object or upload need it."""

    def require(self, action: Action, key: str | None = None, *, version: str = "", said: Said = NOTHING_SAID) -> None:
        """Authorizes an action on the bucket or on `key`, ignoring the owner, ACL and tags of any existing object.

        `said` holds extra values for policy condition keys. Raises PermissionDenied objects.access_denied.
        """
        if self.rules is not None:
            self._enforce(action, key, version=version, said=said)

    def authorize_upload(self, action: Action, key: str, upload: UploadRow | None) -> None:
        """Authorizes an action on a multipart upload. Raises PermissionDenied objects.access_denied.

        The user who started the upload may list its parts and abort it. If `upload` is None, callers who may start an
        upload are allowed to learn that it does not exist.
        """
        if self.rules is None:
            return
        if upload is not None:
            self._enforce(action, key, decode_headers(upload.headers), initiator=self._find_initiator(upload))
        elif not self.decide(Action.PUT_OBJECT, key).allowed:
            self._enforce(action, key)

    def authorize_object(
        self, action: Action, key: str, answer: ObjectAnswer, *, version: str = "", said: Said = NOTHING_SAID
    ) -> ObjectRow:
        """Authorizes the action on the object in `answer`, and returns its row.

        Callers who may list the bucket are allowed to learn that the object does not exist. Raises PermissionDenied
        objects.access_denied, or the errors of `require_object`.
        """
        if self.rules is not None:
            row = answer.object
            if row is None or row.marker:
                as_minio = self.is_minio_compatible is not None and self.is_minio_compatible(self.row.name)
                if not (as_minio and self.decide(action, key, version=version, said=said).allowed):
                    self._enforce(Action.LIST_BUCKET, None, said={"s3:prefix": (key,)})
            else:
                self._enforce(action, key, decode_headers(row.headers), version=version, said=said)
        return require_object(answer, self.row.name, key, version)

    def allows_all(self, action: Action, prefix: str, *, exact: bool) -> bool:
        """Returns whether the action is allowed on every object under `prefix`, or on the key `prefix` if `exact`."""
        request = build_access_request(self.caller, action, self.row.name, prefix, owner=self.row.owner)
        return self.rules is None or allows_all(request, self.rules, exact=exact)

    def list_policies(self) -> list[Policy]:
        """Returns the policies of the caller and of the bucket."""
        rights = self.caller.rights
        policies = [rights.attached, *rights.limits] if rights else []
        return [*policies, self.rules.policy] if self.rules and self.rules.policy else policies

    def owner_of(self, headers: ObjectHeaders) -> str:
        """Returns the owner of an object or upload."""
        if self.rules is None or self.rules.ownership is Ownership.ENFORCED:
            return self.row.owner
        return read_object_rules(self.view, headers.access, self.rules).owner

    def choose_recorded_initiator(self, headers: ObjectHeaders) -> str:
        """Returns the user to record as the initiator of a new multipart upload.

        Returns "" if no record is needed, because the caller owns the upload or has unrestricted access.
        """
        return "" if self.rules is None or self.caller.user == self.owner_of(headers) else self.caller.user

    def decide(
        self,
        action: Action,
        key: str | None,
        headers: ObjectHeaders | None = None,
        *,
        initiator: str = "",
        version: str = "",
        said: Said = NOTHING_SAID,
    ) -> Decision:
        """Decides whether the caller may perform the action.

        Pass the `headers` of the object or upload at `key` if the action depends on it. An upload's `initiator` counts
        as its owner.
        """
        if self.rules is None:
            return Decision(allowed=True, reason=Reason.OWNS_BUCKET)
        if version:
            action, said = OF_VERSIONS.get(action, action), {**said, "s3:versionid": (version,)}
        object_rules, tags = None, None
        if headers is not None:
            object_rules = read_object_rules(self.view, headers.access, self.rules)
            object_rules = replace(object_rules, owner=initiator) if initiator else object_rules
            tags = headers.tags
        request = build_access_request(
            self.caller, action, self.row.name, key, owner=self.row.owner, said=said, found=object_rules, tags=tags
        )
        return decide_access(request, self.rules)

    def _find_initiator(self, upload: UploadRow) -> str:
        name = initiator_of(upload.headers)
        return DELETED + name if name and self.view and predates_user(self.view, name, upload.initiated) else name

    def _enforce(
        self,
        action: Action,
        key: str | None,
        headers: ObjectHeaders | None = None,
        *,
        initiator: str = "",
        version: str = "",
        said: Said = NOTHING_SAID,
    ) -> None:
        require_allowed(action, self.decide(action, key, headers, initiator=initiator, version=version, said=said))


def build_access_request(
    caller: Caller,
    action: Action,
    bucket: str,
    key: str | None = None,
    *,
    owner: str = "",
    said: Said = NOTHING_SAID,
    found: ObjectRules | None = None,
    tags: Mapping[str, str] | None = None,
) -> Request:
    """Builds the request that policies evaluate. `owner` is the bucket's owner."""
    principal, rights = Principal(user=caller.user, admin=caller.admin), caller.rights
    session = caller.session_keys or (rights.claims if rights else NOTHING_SAID)
    keys = rights.principal_keys if rights else ()
    context = build_condition_context(
        caller.facts, principal, owner, said, session=session, tags=tags, action=action, principal_keys=keys
    )
    return Request(
        action=action, principal=principal, context=context, bucket=bucket, key=key, found=found, rights=rights
    )


def add_node_facts(context: Context, caller: Caller) -> Caller:
    """Returns the caller with this node's region and the current time added, for use in policy conditions.

    Values that the API or a job has already set are kept.
    """
    if (facts := caller.facts).region:
        return caller
    unix_ms = facts.unix_ms or context.clock.unix_ms()
    return replace(caller, facts=replace(facts, region=context.s3_region, unix_ms=unix_ms))


def require_allowed(action: Action, decision: Decision) -> None:
    if not decision.allowed:
        raise PermissionDenied("objects.access_denied", f"{action.label}: {decision}")


async def load_bucket_access(
    context: Context, caller: Caller, bucket: str, *, source: bool = False, deadline: float
) -> BucketAccess:
    """Loads the bucket and the rules for authorizing the caller. `source` marks the source bucket of a copy.

    Raises NotFound objects.no_such_bucket, or PermissionDenied if the owner is not the expected one. Raises Unavailable
    meta.control_stale or geo.region_removed.
    """
    row = await bucket_row(context, bucket, deadline=deadline)
    expectation = EXPECTED_SOURCE_OWNER if source else EXPECTED_OWNER
    if expectation in caller.facts.headers:
        require_expected_owner(caller, row, expectation)
    if caller.admin and not caller.user:
        return BucketAccess(row=row, caller=caller, rules=None)
    require_region_not_removed(context)
    if caller.rights is None and (caller.admin or row.owner == caller.user):
        documents = context.rules.documents(bucket)
        if not documents or (POLICY not in documents and OWNERSHIP not in documents):
            return BucketAccess(row=row, caller=caller, rules=None, view=context.meta.view)
    return BucketAccess(
        row=row,
        caller=add_node_facts(context, caller),
        rules=await context.rules.load_rules(row),
        is_minio_compatible=context.rules.is_minio_compatible,
        view=context.meta.view,
    )


def require_expected_owner(caller: Caller, row: BucketRow, header: str = EXPECTED_OWNER) -> None:
    """Raises PermissionDenied if the request's `header` names someone other than the bucket's owner or its account."""
    if caller.facts.headers.get(header, row.owner) not in {row.owner, ACCOUNT}:
        raise PermissionDenied("objects.access_denied", f"the owner of bucket {row.name} is not the expected owner")


async def authorize_bucket(
    context: Context, caller: Caller, action: Action, bucket: str, key: str | None = None, *, deadline: float
) -> BucketRow:
    """Authorizes the action and returns the bucket's row.

    Raises as `load_bucket_access` and `BucketAccess.require` do.
    """
    access = await load_bucket_access(context, caller, bucket, deadline=deadline)
    access.require(action, key)
    return access.row
