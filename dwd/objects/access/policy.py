"""A bucket's policy, ready to be asked: which of its statements allow or deny a request."""

from __future__ import annotations

from functools import cached_property

from dwd.base.frozen import frozen
from dwd.objects.access.actions import Action
from dwd.objects.access.conditions import Condition
from dwd.objects.access.context import Context
from dwd.objects.access.principals import Named, Principal
from dwd.objects.access.texts import Match

EXTENDED_VERSION = 20


@frozen
class Statement:
    label: str
    """Its Sid, or which one it is."""
    allows: bool
    principals: Named
    actions: frozenset[Action]
    resources: Match
    """What they name behind `arn:aws:s3:::`: BUCKET, or BUCKET/KEY."""
    resource_patterns: tuple[str, ...]
    """The same, as written."""
    open_resources: Match
    """Those that end in a star. What they match, they match however it goes on."""
    other_resources: bool
    """All but those."""
    conditions: tuple[Condition, ...]
    keys: frozenset[str] = frozenset()
    """The condition keys of its conditions and variables, in lower case."""
    is_extended: bool = False
    """It names another service or s3:LocationConstraint, which nodes can read from EXTENDED_VERSION on."""

    def covers(self, principal: Principal, resource: str, context: Context) -> bool:
        """Whether it says something on the request, whose action it names."""
        if not self.principals.include(principal) or self.resources(resource, context) is self.other_resources:
            return False
        for condition in self.conditions:  # noqa: SIM110  (a generator each would take as long as all the rest)
            if not condition.holds(context):
                return False
        return True


class Policy:
    """Statements, found by action. The first time an action is asked for costs more."""

    def __init__(self, statements: tuple[Statement, ...]) -> None:
        self.statements = statements
        self._by_action: dict[Action, tuple[tuple[Statement, ...], tuple[Statement, ...]]] = {}

    @cached_property
    def keys(self) -> frozenset[str]:
        """The condition keys that its statements use."""
        return frozenset(key for statement in self.statements for key in statement.keys)

    @property
    def is_extended(self) -> bool:
        return any(statement.is_extended for statement in self.statements)

    def denial(self, action: Action, principal: Principal, resource: str, context: Context) -> Statement | None:
        """The first statement that denies the request."""
        return _first(self._of(action)[0], principal, resource, context)

    def permission(self, action: Action, principal: Principal, resource: str, context: Context) -> Statement | None:
        """The first statement that allows the request, whatever another one denies."""
        return _first(self._of(action)[1], principal, resource, context)

    def _of(self, action: Action) -> tuple[tuple[Statement, ...], tuple[Statement, ...]]:
        """Those that deny, and those that allow."""
        found = self._by_action.get(action)
        if found is None:
            about = [one for one in self.statements if action in one.actions]
            found = self._by_action[action] = (
                tuple(one for one in about if not one.allows),
                tuple(one for one in about if one.allows),
            )
        return found


def _first(
    statements: tuple[Statement, ...], principal: Principal, resource: str, context: Context
) -> Statement | None:
    for statement in statements:
        if statement.covers(principal, resource, context):
            return statement
    return None
