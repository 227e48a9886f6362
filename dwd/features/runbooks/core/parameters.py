"""Turns what an operator typed into the typed parameters of a run."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from dwd.base.choices import parse_boolean
from dwd.base.errors import InvalidArgument
from dwd.base.escaping import has_controls
from dwd.features.runbooks.core.model import Parameter, Runbook
from dwd.features.runbooks.core.secrecy import handle

TYPES: Mapping[str, type] = {"string": str, "integer": int, "boolean": bool, "list": list}
BYTES_MAX = 8 * 1024


def bind(
    runbook: Runbook, given: Mapping[str, str], secrets: Mapping[str, str]
) -> tuple[dict[str, Any], dict[str, str]]:
    """Returns the parameters as expressions see them, and the secrets by their handles. Raises InvalidArgument."""
    see = "run `dwctl runbook show` to list the parameters"
    if unknown := sorted({*given, *secrets} - {one.name for one in runbook.parameters}):
        raise InvalidArgument("runbook.parameter", f"{runbook.name} has no parameter {unknown[0][:64]!r}", hint=see)
    if sum(len(text.encode()) for text in (*given.values(), *secrets.values())) > BYTES_MAX:
        raise InvalidArgument("runbook.parameter", f"the parameters of a run can total at most {BYTES_MAX} bytes")
    if any(map(has_controls, given.values())):
        raise InvalidArgument("runbook.parameter", "parameters must not contain control characters")
    values, hidden = {}, {}
    for one in runbook.parameters:
        right, wrong = (secrets, given) if one.secret else (given, secrets)
        how = f"use `dwctl runbook run --secret {one.name}=FILE`" if one.secret else f"pass {one.name}=VALUE"
        if one.name in wrong:
            raise InvalidArgument(
                "runbook.parameter", f"{one.name} is {'a' if one.secret else 'not a'} secret", hint=how
            )
        text = right.get(one.name)
        if one.required and not text:
            raise InvalidArgument("runbook.parameter", f"{runbook.name} requires {one.name}", hint=f"{how}; {see}")
        if one.secret and text is not None and not text.strip():
            raise InvalidArgument("runbook.parameter", f"the secret {one.name} is empty", hint=how)
        if one.secret and text:
            hidden[handle(f"params.{one.name}")], text = text, handle(f"params.{one.name}")
        values[one.name] = one.default if text is None else _typed(one, text)
    return values, hidden


def _typed(parameter: Parameter, text: str) -> Any:
    match parameter.type:
        case "string":
            return text
        case "list":
            return [item.strip() for item in text.split(",") if item.strip()]
        case "integer" if re.fullmatch(r"-?[0-9]{1,18}", text):
            return int(text)
        case "boolean" if (truth := parse_boolean(text)) is not None:
            return truth
        case _:
            raise InvalidArgument("runbook.parameter", f"{parameter.name} must be of type {parameter.type}")
