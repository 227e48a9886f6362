"""Validates a JSON value against a schema, incrementally and in a bounded number of steps.

Hazard: with recursive schemas the steps can double with every level of the document. Without the bound, a few hundred
bytes would keep the validator busy for years.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.validation.json_read import Json
from dwd.base.work import Work

STEPS_MAX = 500_000
"""The most steps for one document, which is five steps for each of 100,000 values.

A step applies one schema to one value, and takes about a microsecond.
"""
STEPS_A_PIECE = 1_000
DEPTH_MAX = 200
"""The deepest nesting of schemas being applied. Each level takes two frames of the interpreter's stack."""
POINTER_CHARACTERS_MAX = 200

Place = tuple["Place", str | int] | None
"""A location in the document: the parent's location, and the name or index within the parent."""


@frozen(kw_only=False)
class Failure:
    place: Place
    keyword: str
    allowed: str


@frozen(kw_only=False)
class Check:
    """A compiled schema keyword without subschemas, such as `minimum`.

    `holds` returns whether a value of type `kind` is valid. Values of other types always pass.
    """

    keyword: str
    allowed: str
    kind: type | tuple[type, ...]
    holds: Callable[[Any], bool]
    steps: int = 0
    """The check's cost, in addition to the one step that every schema takes."""


Part = Callable[["Validator", Json, Place], Work[Failure | None]]
"""A keyword that applies subschemas to a value or to its contents."""


@dataclass(slots=True, eq=False)
class Node:
    """A compiled schema. Its `checks` run first, because they are cheap and rule out wrong alternatives early."""

    checks: list[Check] = field(default_factory=list)
    parts: list[tuple[type, Part]] = field(default_factory=list)
    """The keywords that apply subschemas (applicators), each with the type of value that it applies to."""
    steps: int = 1
    same_value: list[Node] = field(default_factory=list)
    """The subschemas that apply to the value itself, such as those of allOf, rather than to its members or items."""

    def check(self, check: Check) -> None:
        """Adds a check to this schema, without running it."""
        self.checks.append(check)
        self.steps += check.steps

    def add_applicator(self, kind: type, part: Callable[[Sequence[Node]], Part], nodes: Sequence[Node]) -> None:
        """Adds a keyword, such as allOf, that applies `nodes` to a whole value of type `kind`. `part` compiles it."""
        self.same_value.extend(nodes)
        self.parts.append((kind, part(nodes)))


class Validator:
    """Validates one document."""

    __slots__ = ("_depth", "_pause", "_steps")

    def __init__(self) -> None:
        self._steps = 0
        self._pause = STEPS_A_PIECE
        self._depth = 0

    def hold(self, node: Node, value: Json, place: Place) -> Work[Failure | None]:
        """Validates a value against a schema, and returns the first failure or None.

        Raises InvalidArgument validation.schema_steps if validation takes too many steps.
        """
        if self.count_steps(node.steps):
            yield
        for check in node.checks:
            if isinstance(value, check.kind) and not check.holds(value):
                return Failure(place, check.keyword, check.allowed)
        if not node.parts:
            return None
        if self._depth == DEPTH_MAX:
            raise _limit_error(f"at most {DEPTH_MAX} levels of nested schemas")
        self._depth += 1
        for kind, part in node.parts:
            if isinstance(value, kind):
                failure = yield from part(self, value, place)
                if failure is not None:
                    self._depth -= 1
                    return failure
        self._depth -= 1
        return None

    def count_steps(self, steps: int = 1) -> bool:
        """Adds `steps` to the total, and returns whether the caller should now yield to let other work run.

        Raises InvalidArgument validation.schema_steps if the total has exceeded STEPS_MAX.
        """
        self._steps += steps
        if self._steps < self._pause:
            return False
        if self._steps > STEPS_MAX:
            raise _limit_error(f"at most {STEPS_MAX:,} comparisons")
        self._pause = self._steps + STEPS_A_PIECE
        return True


def format_json_pointer(place: Place) -> str:
    """Returns `place` as a JSON pointer (RFC 6901), or only its end if it is long. "/" is the whole document."""
    names: list[str] = []
    while place is not None:
        place, name = place
        names.append(str(name).replace("~", "~0").replace("/", "~1"))
    return ("/" + "/".join(reversed(names)))[-POINTER_CHARACTERS_MAX:]


def _limit_error(allowed: str) -> InvalidArgument:
    return InvalidArgument(
        "validation.schema_steps",
        "Validating the document against its schema would take too long.",
        hint="reduce the nesting, or distinguish the schema's alternatives with a constant",
        rule="schema",
        allowed=allowed,
    )
