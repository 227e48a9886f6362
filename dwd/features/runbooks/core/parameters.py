"""Converts the text that an operator entered into the typed parameters of a runbook run."""

import re
from collections.abc import Mapping
from typing import Any

from dwd.base.choices import parse_boolean
from dwd.base.errors import InvalidArgument
from dwd.base.escaping import has_controls
from dwd.features.runbooks.core.model import Parameter, Runbook
from dwd.features.runbooks.core.secrecy import secret_handle

TYPES: Mapping[str, type] = {"string": str, "integer": int, "boolean": bool, "list": list}
BYTES_MAX = 8 * 1024


def bind_parameters(
    runbook: Runbook, given: Mapping[str, str], secrets: Mapping[str, str]
) -> tuple[dict[str, Any], dict[str, str]]:
    """Validates and converts the parameters of a run. Raises InvalidArgument.

    Returns two mappings. The first holds the values that expressions see, with a placeholder instead of each secret.
    The second maps those placeholders to the secrets.
    """
    see = "run `dwctl runbook show` to list the parameters"
    if unknown := sorted({*given, *secrets} - {parameter.name for parameter in runbook.parameters}):
        raise InvalidArgument("runbook.parameter", f"{runbook.name} has no parameter {unknown[0][:64]!r}", hint=see)
    if sum(len(text.encode()) for text in (*given.values(), *secrets.values())) > BYTES_MAX:
        raise InvalidArgument("runbook.parameter", f"the parameters of a run can total at most {BYTES_MAX} bytes")
    if any(map(has_controls, given.values())):
        raise InvalidArgument("runbook.parameter", "parameters must not contain control characters")
    values, hidden = {}, {}
    for parameter in runbook.parameters:
        right, wrong = (secrets, given) if parameter.secret else (given, secrets)
        how = (
            f"use `dwctl runbook run --secret {parameter.name}=FILE`"
            if parameter.secret
            else f"pass {parameter.name}=VALUE"
        )
        if parameter.name in wrong:
            raise InvalidArgument(
                "runbook.parameter", f"{parameter.name} is {'a' if parameter.secret else 'not a'} secret", hint=how
            )
        text = right.get(parameter.name)
        if parameter.required and not text:
            raise InvalidArgument(
                "runbook.parameter", f"{runbook.name} requires {parameter.name}", hint=f"{how}; {see}"
            )
        if parameter.secret and text is not None and not text.strip():
            raise InvalidArgument("runbook.parameter", f"the secret {parameter.name} is empty", hint=how)
        if parameter.secret and text:
            hidden[secret_handle(f"params.{parameter.name}")], text = text, secret_handle(f"params.{parameter.name}")
        values[parameter.name] = parameter.default if text is None else _parse_value(parameter, text)
    return values, hidden


def _parse_value(parameter: Parameter, text: str) -> Any:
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
