"""Fields that strangers fill in: what each accepts, said once, for the door that checks it and for whoever asks.

A field is declared at module level beside the code that reads it, as metrics are. `dwctl validate` finds all of them
here, whichever package they belong to.
"""

from __future__ import annotations

import difflib
from collections.abc import Mapping
from dataclasses import field
from typing import Protocol, TypeVar

from dwd.base.errors import FieldValue, InvalidArgument, InvariantViolation, NotFound
from dwd.base.frozen import frozen
from dwd.base.numbers import parse_number
from dwd.base.validation.rules import Rule


class Declared(Protocol):
    """Anything that `dwctl validate` can explain."""

    @property
    def name(self) -> str:
        """Dotted, the thing first: "bucket.name"."""
        ...

    @property
    def about(self) -> str: ...

    @property
    def accepts(self) -> tuple[tuple[str, str], ...]:
        """(name of a rule, what it allows), in the order in which they are judged."""
        ...

    def check(self, text: str) -> None:
        """Raises InvalidArgument, as the door does."""
        ...


@frozen
class Refusal:
    """How a field says no where its protocol has words of its own for it."""

    code: str = "validation.refused"
    message: str = ""
    hint: str = ""
    facts: Mapping[str, FieldValue] = field(default_factory=dict)
    repeats_as: str = ""
    """Under which name the error repeats the beginning of the value to its sender."""


PLAIN = Refusal()
REPEATED_CHARACTERS_MAX = 255


@frozen
class TextField:
    """A text. The first rule that does not hold is the one that a refusal names."""

    name: str
    about: str
    rules: tuple[Rule, ...]
    refusal: Refusal = PLAIN
    refusals: Mapping[str, Refusal] = field(default_factory=dict)
    """By the names of rules that are refused in another way."""

    @property
    def accepts(self) -> tuple[tuple[str, str], ...]:
        return tuple((rule.name, rule.allowed) for rule in self.rules)

    def takes(self, text: str) -> bool:
        return all(rule.holds(text) for rule in self.rules)

    def check(self, text: str) -> None:
        """Raises InvalidArgument whose fields are the name of this `field`, the `rule` and what is `allowed`."""
        for rule in self.rules:
            if not rule.holds(text):
                refusal = self.refusals.get(rule.name, self.refusal)
                raise refused(self.name, rule.name, rule.allowed, refusal, text, **rule.facts(text))


@frozen
class NumberField:
    """A whole number, judged by its value and not by how it is written."""

    name: str
    about: str
    at_least: int
    at_most: int
    refusal: Refusal = PLAIN

    @property
    def allowed(self) -> str:
        return f"a whole number from {self.at_least:,} to {self.at_most:,}"

    @property
    def accepts(self) -> tuple[tuple[str, str], ...]:
        return (("number", self.allowed),)

    def read(self, text: str) -> int:
        """Raises as `TextField.check`."""
        number = parse_number(text)
        if number is None or not self.at_least <= number <= self.at_most:
            raise refused(self.name, "number", self.allowed, self.refusal, text)
        return number

    def check(self, text: str) -> None:
        self.read(text)


def refused(
    name: str, rule: str, allowed: str, refusal: Refusal = PLAIN, text: str = "", **facts: FieldValue
) -> InvalidArgument:
    """The error of the field `name`, which did not take `text`."""
    takes = f"{name} accepts {allowed}"
    if refusal.repeats_as:
        facts[refusal.repeats_as] = text[:REPEATED_CHARACTERS_MAX]
    return InvalidArgument(
        refusal.code,
        refusal.message or takes,
        hint=refusal.hint or (takes if refusal.message else f"run `dwctl validate explain {name}` to see the rules"),
        **{**refusal.facts, **facts, "field": name, "rule": rule, "allowed": allowed},
    )


D = TypeVar("D", bound=Declared)
_declared: dict[str, Declared] = {}


def declare(what: D) -> D:
    """Make `what` known to `dwctl validate`. Raises InvariantViolation for a name that another field has."""
    if _declared.setdefault(what.name, what) != what:
        raise InvariantViolation(f"duplicate field name {what.name}")
    return what


def declared() -> tuple[Declared, ...]:
    """All fields of the modules that are imported, by name."""
    return tuple(_declared[name] for name in sorted(_declared))


def declared_as(name: str) -> Declared:
    """Raises NotFound validation.no_such_field, which names the nearest."""
    found = _declared.get(name)
    if found is None:
        close = difflib.get_close_matches(name, _declared, n=3, cutoff=0.5)
        hint = f"did you mean {' or '.join(close)}?" if close else "run `dwctl validate explain` to list the fields"
        raise NotFound("validation.no_such_field", f"unknown field {name[:64]!r}", hint=hint)
    return found
