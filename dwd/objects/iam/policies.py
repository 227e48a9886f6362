"""Collects the IAM policies that apply to a caller, from this node's copy of the cluster-wide metadata.

Invariant: if one of the caller's policies or groups is missing or unreadable, all of the caller's requests are denied.
That policy or group might have contained a Deny statement.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace

from dwd.base.errors import InvalidArgument
from dwd.base.formats.minio_policies import limit_key_policy
from dwd.meta.core.control.iam.details import INLINE, PATH, read_tags, select_prefixed
from dwd.meta.core.control.iam.entities import DISABLED, DOCUMENT, LDAP_LOGIN, Attributes, Entity
from dwd.meta.view import ControlView
from dwd.objects.access.caller_names import PRINCIPAL_PATH
from dwd.objects.access.document import read_minio_statements, read_policy
from dwd.objects.access.facts import principal_tag_keys
from dwd.objects.access.keys import LDAP_USERNAME
from dwd.objects.access.policy import Policy, Statement
from dwd.objects.access.rights import Rights
from dwd.objects.iam import own_buckets
from dwd.objects.iam.logins import read_username
from dwd.objects.iam.stand_in import stands_in_for_minio
from dwd.runtime.turns import run_in_steps

PARSED_MAX = 1_000


def _build_document(effect: str, *actions: str) -> str:
    statement = {"Effect": effect, "Action": actions, "Resource": ["arn:aws:s3:::*"]}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


BUILT_IN: Mapping[str, str] = {
    "readonly": _build_document("Allow", "s3:GetBucketLocation", "s3:GetObject", "s3:GetObjectVersion"),
    "readwrite": _build_document("Allow", "s3:*"),
    "writeonly": _build_document("Allow", "s3:PutObject"),
}
"""The built-in policies, which mean the same as in MinIO."""
_DENY_ALL = _build_document("Deny", "s3:*")
_NO_VERSION_LISTING = ("the policies allow different list actions", _build_document("Deny", "s3:ListBucketVersions"))
Labelled = tuple[str, str]
"""A policy's display name and its document."""


def read_policy_document(view: ControlView, policy: str) -> str:
    """Returns the policy's document, or an empty string if there is no such policy."""
    return BUILT_IN.get(policy) or view.iam_attributes(Entity.POLICY, policy).get(DOCUMENT, "")


class PolicyReader:
    """Builds the rights of users and roles, and caches parsed policies."""

    def __init__(self, view: ControlView) -> None:
        self._view = view
        self._parsed: dict[tuple[Labelled, bool], tuple[Statement, ...]] = {}

    async def build_user_rights(self, own: Attributes, *, key: str = "", session: str = "") -> Rights | None:
        """Returns the rights of the user with attributes `own`, or None if only `_own-buckets` applies.

        `key` and `session` are the policy documents that limit the access key and the session.
        """
        attached, limits = self._list_user_policies(own), _list_limiting_policies(key, session)
        has_own_buckets = own_buckets.is_held(self._view, own)
        if has_own_buckets and not (attached or limits or LDAP_LOGIN in own or _list_principal_keys(own)):
            return None
        return await self._build_rights(own, attached, limits, has_own_buckets=has_own_buckets)

    async def build_role_rights(
        self, role: str, *, user: Attributes | None = None, key: str = "", session: str = ""
    ) -> Rights:
        """Returns the role's rights. The Deny statements of the user who assumed the role still apply."""
        own = self._view.iam_attributes(Entity.ROLE, role)
        attached = self._list_attached(own)
        user_policies = self._list_user_policies(user or {})
        rights = await self._build_rights(own, attached, _list_limiting_policies(key, session), has_own_buckets=False)
        denials = [
            statement
            for policy in user_policies
            for statement in await self._parse_statements(policy)
            if not statement.allows
        ]
        documents = (*rights.documents, *(text for policy in user_policies for text in policy))
        return replace(
            rights,
            attached=Policy((*rights.attached.statements, *denials)),
            documents=documents,
            principal_keys=(*rights.principal_keys, *_list_login_keys(user or {})),
        )

    def _list_user_policies(self, user: Attributes) -> list[Labelled]:
        attached = self._list_attached(user)
        for name in Entity.GROUP.list_referenced(user):
            group = self._view.iam_attributes(Entity.GROUP, name)
            if DISABLED in group:
                continue
            attached += (
                self._list_attached(group, f" of group {name}") if group else [_build_deny_all_policy(f"group {name}")]
            )
        return attached

    def _list_attached(self, holder: Attributes, suffix: str = "") -> list[Labelled]:
        policies = (
            (f"policy {name}{suffix}", read_policy_document(self._view, name))
            for name in Entity.POLICY.list_referenced(holder)
        )
        return [
            *((label, document) if document else _build_deny_all_policy(label) for label, document in policies),
            *((f"inline policy {name}{suffix}", text) for name, text in select_prefixed(holder, INLINE).items()),
        ]

    async def _build_rights(
        self, own: Attributes, attached: Sequence[Labelled], limits: Sequence[Labelled], *, has_own_buckets: bool
    ) -> Rights:
        as_minio = stands_in_for_minio(self._view)
        if as_minio and any(_disagree_on_listing(limit, attached) for _, limit in limits):
            attached = [*attached, _NO_VERSION_LISTING]
        return Rights(
            attached=Policy(
                tuple([statement for policy in attached for statement in await self._parse_statements(policy)])
            ),
            limits=tuple([Policy(await self._parse_statements(policy)) for policy in limits]),
            has_own_buckets=has_own_buckets,
            principal_keys=_list_principal_keys(own),
            owns_objects=LDAP_LOGIN not in own,
            as_minio=as_minio,
            documents=tuple(text for policy in (*attached, *limits) for text in policy),
        )

    async def _parse_statements(self, policy: Labelled) -> tuple[Statement, ...]:
        as_minio = stands_in_for_minio(self._view)
        if (labeled := self._parsed.get((policy, as_minio))) is None:
            label, document = policy
            try:
                statements = (await run_in_steps(read_policy(document.encode(), None, as_minio=as_minio))).statements
            except InvalidArgument:  # a later release has written it
                return await self._parse_statements((f"{label} cannot be read", _DENY_ALL))
            labeled = tuple(replace(statement, label=f"{label}, {statement.label}") for statement in statements)
            if len(self._parsed) >= PARSED_MAX:
                self._parsed.clear()
            self._parsed[policy, as_minio] = labeled
        return labeled


def _disagree_on_listing(limit: str, attached: Sequence[Labelled]) -> bool:
    """Returns whether MinIO would refuse to list versions, although each translated policy allows it."""
    documents = (limit, *(document for _, document in attached))
    try:
        own, *others = ({"Statement": read_minio_statements(document.encode())} for document in documents)
    except InvalidArgument:  # an unreadable policy denies everything anyway
        return False
    return limit_key_policy(own, others) is not own


def _list_principal_keys(own: Attributes) -> tuple[tuple[str, tuple[str, ...]], ...]:
    path = {PRINCIPAL_PATH: (own[PATH],)} if PATH in own else {}
    return (*principal_tag_keys(read_tags(own)).items(), *path.items(), *_list_login_keys(own))


def _list_login_keys(user: Attributes) -> tuple[tuple[str, tuple[str, ...]], ...]:
    return ((LDAP_USERNAME, (login,)),) if (login := read_username(user)) else ()


def _list_limiting_policies(key: str, session: str) -> list[Labelled]:
    return [policy for policy in (("the key's policy", key), ("the session policy", session)) if policy[1]]


def _build_deny_all_policy(what: str) -> Labelled:
    return f"{what} is missing in this region", _DENY_ALL
