"""Shortens a session's list of OIDC groups when the full list does not fit into a session token.

Invariant: shortening never grants more access. The groups are chosen so that each existing policy condition on
`jwt:groups` gives the same result as with the full list. The session records which conditions those were. If a policy
later tests `jwt:groups` with any other condition, the request is denied (`Condition.is_satisfied`).
"""

import asyncio
from dataclasses import replace

from dwd.meta.view import ControlView
from dwd.objects.access.conditions import GROUPS, GROUPS_KEPT_FOR, Condition
from dwd.objects.access.context import Context
from dwd.objects.access.document import read_policy
from dwd.objects.access.policy import Policy
from dwd.objects.iam.policy_index import PolicyIndex
from dwd.objects.iam.sessions import Session
from dwd.objects.iam.stand_in import stands_in_for_minio
from dwd.runtime.turns import run_in_steps


class GroupSelector:
    def __init__(self, view: ControlView) -> None:
        self._view, self._index = view, PolicyIndex(_find_group_conditions)

    async def reduce_groups(self, session: Session) -> Session:
        """Returns the session with fewer groups.

        For each policy condition on `jwt:groups`, one group that matches is kept, and one that does not.
        """
        conditions, claims = await self._read_conditions(), dict(session.claims)
        if session.policy:
            conditions = conditions | _find_group_conditions(
                await run_in_steps(read_policy(session.policy.encode(), None, as_minio=stands_in_for_minio(self._view)))
            )
        groups, context = tuple(dict.fromkeys(claims.get("groups", ()))), Context(lambda _: ())
        kept = set(groups[:2])  # a single group would give the variable ${jwt:groups} a value
        for condition in conditions.values():
            kept.update({condition.match(group, context): group for group in groups}.values())
            await asyncio.sleep(0)
        claims |= {"groups": tuple(sorted(kept)), GROUPS_KEPT_FOR: ("", *conditions)}  # never empty
        return replace(session, claims=tuple(claims.items()))

    async def _read_conditions(self) -> dict[str, Condition]:
        return {digest: test for _, _, found in await self._index.read(self._view) for digest, test in found.items()}


def _find_group_conditions(policy: Policy) -> dict[str, Condition]:
    """Returns the conditions on `jwt:groups` by digest. Omits conditions with variables, which vary by request."""
    return {
        condition.compute_digest(): condition
        for statement in policy.statements
        for condition in statement.conditions
        if condition.key == GROUPS and not any("${" in text for text in condition.given)
    }
