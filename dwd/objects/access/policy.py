"""Finds the statements of a compiled policy that allow or deny a request."""

from functools import cached_property

from dwd.base.frozen import frozen
from dwd.objects.access.actions import Action
from dwd.objects.access.conditions import Condition
from dwd.objects.access.context import Context
from dwd.objects.access.principals import ACCOUNT, Named, Principal
from dwd.objects.access.texts import Match


@frozen
class Statement:
    label: str
    """The statement's Sid, or else its number."""
    allows: bool
    principals: Named
    actions: frozenset[Action]
    resources: Match
    """Matches resources in the form BUCKET or BUCKET/KEY, without `arn:aws:s3:::`."""
    resource_patterns: tuple[str, ...]
    """The resource patterns as written."""
    open_resources: Match
    """A matcher for only those resource patterns that end in a star.

    If it matches a prefix, it also matches every key under that prefix.
    """
    other_resources: bool
    """Whether the statement uses NotResource."""
    conditions: tuple[Condition, ...]
    keys: frozenset[str] = frozenset()
    """The lowercase condition keys that the statement's conditions and variables use."""
    names_listening: bool = False
    """Whether the statement names s3:ListenBucketNotification."""

    def covers(self, principal: Principal, resource: str, context: Context) -> bool:
        """Returns whether the principal, resource and conditions match. The caller has already matched the action."""
        if not self.principals.matches(principal) or self.resources(resource, context) is self.other_resources:
            return False
        for condition in self.conditions:  # noqa: SIM110  (a generator each would take as long as all the rest)
            if not condition.is_satisfied(context):
                return False
        return True


class Policy:
    """A policy's statements, indexed by action on first use."""

    def __init__(self, statements: tuple[Statement, ...]) -> None:
        self.statements = statements
        self._by_action: dict[Action, tuple[tuple[Statement, ...], tuple[Statement, ...]]] = {}

    @cached_property
    def keys(self) -> frozenset[str]:
        """The condition keys that the policy's statements use."""
        return frozenset(key for statement in self.statements for key in statement.keys)

    def list_required_principals(self) -> list[str]:
        """Returns the users and roles that must exist. A denied account must too, or the Deny binds nobody."""
        names: set[str] = set()
        for statement in self.statements:
            named = statement.principals
            names |= named.users - (named.accounts if statement.allows or named.others else {ACCOUNT})
        return sorted(names)

    def find_deny(self, action: Action, principal: Principal, resource: str, context: Context) -> Statement | None:
        """Returns the first statement that denies the request."""
        return _find_first_match(self._select_statements(action)[0], principal, resource, context)

    def find_allow(self, action: Action, principal: Principal, resource: str, context: Context) -> Statement | None:
        """Returns the first statement that allows the request, ignoring any that deny it."""
        return _find_first_match(self._select_statements(action)[1], principal, resource, context)

    def _select_statements(self, action: Action) -> tuple[tuple[Statement, ...], tuple[Statement, ...]]:
        """Returns the action's Deny statements and its Allow statements."""
        by_effect = self._by_action.get(action)
        if by_effect is None:
            relevant = [statement for statement in self.statements if action in statement.actions]
            by_effect = self._by_action[action] = (
                tuple(statement for statement in relevant if not statement.allows),
                tuple(statement for statement in relevant if statement.allows),
            )
        return by_effect


def _find_first_match(
    statements: tuple[Statement, ...], principal: Principal, resource: str, context: Context
) -> Statement | None:
    for statement in statements:
        if statement.covers(principal, resource, context):
            return statement
    return None
