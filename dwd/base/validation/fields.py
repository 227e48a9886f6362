"""Declares input fields and their rules once, both for validating API requests and for explaining the rules.

Declare each field at module level, beside the code that reads it. Fields are registered in this module, so `dwctl
validate` can list the fields of all packages.
"""

import difflib
from collections.abc import Mapping
from dataclasses import field
from typing import Protocol

from dwd.base.errors import FieldValue, InvalidArgument, InvariantViolation, NotFound
from dwd.base.frozen import frozen
from dwd.base.numbers import parse_number
from dwd.base.validation.rules import Rule


class Declared(Protocol):
    """An input field or document whose validation rules `dwctl validate` can explain."""

    @property
    def name(self) -> str:
        """A dotted name such as "bucket.name"."""
        ...

    @property
    def about(self) -> str: ...

    @property
    def accepts(self) -> tuple[tuple[str, str], ...]:
        """The name of each validation rule and a description of what it allows, in evaluation order."""
        ...

    def check(self, text: str) -> None:
        """Validates the text as the API would. Raises InvalidArgument."""
        ...


@frozen
class Refusal:
    """The protocol-specific error with which a field rejects a value."""

    code: str = "validation.refused"
    message: str = ""
    hint: str = ""
    facts: Mapping[str, FieldValue] = field(default_factory=dict)
    repeats_as: str = ""
    """The name of the error detail that quotes the start of the rejected value, or "" to quote nothing."""


PLAIN = Refusal()
REPEATED_CHARACTERS_MAX = 255


@frozen
class TextField:
    """A string field. Its error names the first rule that fails."""

    name: str
    about: str
    rules: tuple[Rule, ...]
    refusal: Refusal = PLAIN
    refusals: Mapping[str, Refusal] = field(default_factory=dict)
    """The errors for specific rules, by rule name. Other rules use `refusal`."""

    @property
    def accepts(self) -> tuple[tuple[str, str], ...]:
        """The name of each rule and a description of what it allows."""
        return tuple((rule.name, rule.allowed) for rule in self.rules)

    def is_valid(self, text: str) -> bool:
        return all(rule.holds(text) for rule in self.rules)

    def check(self, text: str) -> None:
        """Validates the text. Raises InvalidArgument, whose details include `field`, `rule` and `allowed`."""
        for rule in self.rules:
            if not rule.holds(text):
                refusal = self.refusals.get(rule.name, self.refusal)
                raise field_error(self.name, rule.name, rule.allowed, refusal, text, **rule.facts(text))


@frozen
class NumberField:
    """An integer field. Its limits apply to the number's value, not to how many digits it is written with."""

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
        """The name of the field's only rule and a description of the allowed range."""
        return (("number", self.allowed),)

    def read(self, text: str) -> int:
        """Parses the number and checks its range. Raises InvalidArgument like `TextField.check`."""
        number = parse_number(text)
        if number is None or not self.at_least <= number <= self.at_most:
            raise field_error(self.name, "number", self.allowed, self.refusal, text)
        return number

    def check(self, text: str) -> None:
        self.read(text)


def field_error(
    name: str, rule: str, allowed: str, refusal: Refusal = PLAIN, text: str = "", **facts: FieldValue
) -> InvalidArgument:
    """Returns the error for a `text` that the field `name` rejected."""
    summary = f"{name} accepts {allowed}"
    if refusal.repeats_as:
        facts[refusal.repeats_as] = text[:REPEATED_CHARACTERS_MAX]
    return InvalidArgument(
        refusal.code,
        refusal.message or summary,
        hint=refusal.hint or (summary if refusal.message else f"run `dwctl validate explain {name}` to see the rules"),
        **{**refusal.facts, **facts, "field": name, "rule": rule, "allowed": allowed},
    )


_declared: dict[str, Declared] = {}


def register_field[D: Declared](what: D) -> D:
    """Registers a field with `dwctl validate`. Raises InvariantViolation for a duplicate name."""
    if _declared.setdefault(what.name, what) != what:
        raise InvariantViolation(f"duplicate field name {what.name}")
    return what


def list_declared_fields() -> tuple[Declared, ...]:
    """Returns the fields of all imported modules, sorted by name."""
    return tuple(_declared[name] for name in sorted(_declared))


def get_declared_field(name: str) -> Declared:
    """Looks up a field by name. Raises NotFound validation.no_such_field, with suggestions."""
    declaration = _declared.get(name)
    if declaration is None:
        similar = difflib.get_close_matches(name, _declared, n=3, cutoff=0.5)
        hint = f"did you mean {' or '.join(similar)}?" if similar else "run `dwctl validate explain` to list the fields"
        raise NotFound("validation.no_such_field", f"unknown field {name[:64]!r}", hint=hint)
    return declaration
