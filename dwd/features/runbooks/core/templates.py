"""Renders `${{ expression }}` templates in texts and values. Errors are InvalidArgument runbook.expression."""

import json
import re
from collections.abc import Mapping
from typing import Any

from dwd.base.errors import InvalidArgument

FILLED_BYTES_MAX = 8 * 1024
_BOLD = re.compile(r"(`[^`]*`)|\*\*(?=[\w\0`])((?:[^*]|\*(?!\*))+)(?<!\s)\*\*")
"""Matches inline code, which is left unchanged, or bold text. It does not match globs such as logs/**/a."""
Variables = Mapping[str, Any]


class Unforeseen(InvalidArgument):
    """An expression needs the output of a step that a dry run did not execute."""


UNKNOWN = object()
"""The placeholder for the output of a step that a dry run did not execute, or for a parameter that it lacks."""


def split_template(text: str) -> list[str]:
    """Splits a template into literals at even indexes and expressions at odd indexes."""
    first, *rest = text.split("${{")
    parts = [first]
    for part in rest:
        expression, closed, after = part.partition("}}")
        if not closed:
            raise InvalidArgument("runbook.expression", "${{ has no closing }}")
        parts += [expression.strip(), after]
    return parts


def sole_expression(text: str) -> str:
    """Returns the expression if the text consists of exactly one, and "" otherwise."""
    match split_template(text.strip()):
        case ["", expression, ""]:
            return expression
        case _:
            return ""


def references(expression: str) -> frozenset[tuple[str, str]]:
    """Returns the (variable, field) pairs that an expression uses."""
    from dwd.features.runbooks.core import cel  # noqa: PLC0415 - slow to load

    return cel.references(expression)


def evaluate_expression(expression: str, variables: Variables) -> Any:
    """Evaluates a CEL expression. The output of a step that was skipped or failed is null."""
    from dwd.features.runbooks.core import cel  # noqa: PLC0415 - slow to load

    used = references(expression)
    steps = {field: variables["steps"].get(field) for name, field in used if name == "steps"}
    if unknown := sorted(name for name, output in steps.items() if output is UNKNOWN):
        raise Unforeseen("runbook.unforeseen", f"depends on the result of {', '.join(unknown)}")
    params = {field: variables["params"][field] for name, field in used if name == "params"}
    if unknown := sorted(name for name, value in params.items() if value is UNKNOWN):
        raise Unforeseen("runbook.unforeseen", f"needs the parameter {', '.join(unknown)}")
    values = {name: variables.get(name) for name, _ in used}
    return cel.evaluate(expression, values | {"steps": steps, "params": params})


def evaluate_condition(expression: str, variables: Variables) -> bool:
    verdict = evaluate_expression(expression, variables)
    if not isinstance(verdict, bool):
        raise InvalidArgument("runbook.expression", f"`{expression[:80]}` is not a boolean")
    return verdict


def render_value(value: Any, variables: Variables) -> Any:
    """Renders all templates in a value. A string that is a single expression takes the type of its result."""
    if isinstance(value, dict):
        value = {key: render_value(item, variables) for key, item in value.items()}
    elif isinstance(value, list):
        value = [render_value(item, variables) for item in value]
    elif isinstance(value, str):
        sole = sole_expression(value)
        value = evaluate_expression(sole, variables) if sole else render_text(value, variables)
    if len(json.dumps(value)) > FILLED_BYTES_MAX:
        raise InvalidArgument("runbook.expression", f"the input of a step can be at most {FILLED_BYTES_MAX} bytes long")
    return value


def render_text(text: str, variables: Variables) -> str:
    """Renders a template as text, truncating each value to FILLED_BYTES_MAX characters."""
    return _render_parts(split_template(text), variables)


def render_plain_text(text: str, variables: Variables) -> str:
    """Renders a template as plain text. Bold markers are removed, or they would look like part of a value."""
    parts = split_template(text)
    parts[::2] = _BOLD.sub(lambda match: match[1] or match[2], "\0".join(parts[::2])).split("\0")  # no runbook has NUL
    return _render_parts(parts, variables)


def _render_parts(parts: list[str], variables: Variables) -> str:
    return "".join(
        as_text(evaluate_expression(piece, variables))[:FILLED_BYTES_MAX] if place % 2 else piece
        for place, piece in enumerate(parts)
    )


def as_text(value: Any) -> str:
    """Formats a value for display, or as a job argument."""
    if isinstance(value, list):
        return ", ".join(map(as_text, value))
    return value if isinstance(value, str) else json.dumps(value)
