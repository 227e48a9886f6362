"""Gathers a caller's policies from this node's copy of the control group.

Invariant: a policy or a group that is referred to but cannot be read denies everything, because it might deny anything.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace

from dwd.base.errors import InvalidArgument
from dwd.meta.core.control.iam.entities import DOCUMENT, NO_NEW_BUCKETS, Attributes, Entity
from dwd.meta.view import ControlView
from dwd.objects.access.document import read_policy
from dwd.objects.access.policy import Policy, Statement
from dwd.objects.access.rights import Rights
from dwd.runtime.turns import in_turns

PARSED_MAX = 1_000


def _document(effect: str, *actions: str) -> str:
    statement = {"Effect": effect, "Action": actions, "Resource": ["arn:aws:s3:::*"]}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


BUILT_IN: Mapping[str, str] = {
    "readonly": _document("Allow", "s3:GetBucketLocation", "s3:GetObject", "s3:GetObjectVersion"),
    "readwrite": _document("Allow", "s3:*"),
    "writeonly": _document("Allow", "s3:PutObject"),
}
"""They have the meaning that they have in MinIO."""
_DENY_ALL = _document("Deny", "s3:*")
Labelled = tuple[str, str]
"""What to call a policy in an explanation, and its document."""


def document_of(view: ControlView, policy: str) -> str:
    """Returns nothing if there is no such policy."""
    return BUILT_IN.get(policy) or view.iam(Entity.POLICY, policy).get(DOCUMENT, "")


class PolicyReader:
    """Parses each document once."""

    def __init__(self, view: ControlView) -> None:
        self._view = view
        self._parsed: dict[Labelled, tuple[Statement, ...]] = {}

    async def of_user(self, own: Attributes, *, key: str = "", session: str = "") -> Rights | None:
        """Takes the user's attributes, and the documents that limit its key and session. Returns None without any."""
        attached, limits = self._with_groups(own), _limits(key, session)
        if not (attached or limits or NO_NEW_BUCKETS in own):
            return None
        return await self._rights(attached, limits, creates_buckets=NO_NEW_BUCKETS not in own)

    async def of_role(self, role: str, *, user: Attributes | None = None, key: str = "", session: str = "") -> Rights:
        """What is denied to the user who has assumed the role stays denied."""
        attached, own = self._attached(self._view.iam(Entity.ROLE, role)), self._with_groups(user or {})
        rights = await self._rights(attached, _limits(key, session), creates_buckets=False)
        denials = [each for one in own for each in await self._statements(one) if not each.allows]
        documents = (*rights.documents, *(text for one in own for text in one))
        return replace(rights, attached=Policy((*rights.attached.statements, *denials)), documents=documents)

    def _with_groups(self, user: Attributes) -> list[Labelled]:
        attached = self._attached(user)
        for name in Entity.GROUP.among(user):
            group = self._view.iam(Entity.GROUP, name)
            attached += self._attached(group, f" of group {name}") if group else [_missing(f"group {name}")]
        return attached

    def _attached(self, holder: Attributes, suffix: str = "") -> list[Labelled]:
        found = ((f"policy {name}{suffix}", document_of(self._view, name)) for name in Entity.POLICY.among(holder))
        return [(label, document) if document else _missing(label) for label, document in found]

    async def _rights(
        self, attached: Sequence[Labelled], limits: Sequence[Labelled], *, creates_buckets: bool
    ) -> Rights:
        return Rights(
            attached=Policy(tuple([each for one in attached for each in await self._statements(one)])),
            limits=tuple([Policy(await self._statements(one)) for one in limits]),
            creates_buckets=creates_buckets,
            documents=tuple(text for one in (*attached, *limits) for text in one),
        )

    async def _statements(self, policy: Labelled) -> tuple[Statement, ...]:
        if (found := self._parsed.get(policy)) is None:
            label, document = policy
            try:
                statements = (await in_turns(read_policy(document.encode(), None))).statements
            except InvalidArgument:  # a later release has written it
                return await self._statements((f"{label} cannot be read", _DENY_ALL))
            found = tuple(replace(one, label=f"{label}, {one.label}") for one in statements)
            if len(self._parsed) >= PARSED_MAX:
                self._parsed.clear()
            self._parsed[policy] = found
        return found


def _limits(key: str, session: str) -> list[Labelled]:
    return [one for one in (("the key's policy", key), ("the session policy", session)) if one[1]]


def _missing(what: str) -> Labelled:
    return f"{what} is missing in this region", _DENY_ALL
