"""Normalizes the case and units of argument values, so that nodes of every release accept them.

The tables below give the conversion for each parameter. A parameter whose type is an enum needs no entry.
docs/scripting.md#values-and-files gives the grammar of values.
"""

import math
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

import typer

from dwd.base.choices import match_spelling
from dwd.base.errors import InvalidArgument
from dwd.base.numbers import NUMBER_MAX
lazy from dwd.base.quantities import convert_to_unit

Rewrite = Callable[[str], str]
_SWITCH = partial(match_spelling, words=("on", "off"))


def _convert_to_unit(text: str, unit: str) -> str:
    return convert_to_unit(text, unit)


def _lowercase_keywords(*words: str) -> Rewrite:
    """Returns a function that lowercases these keywords and leaves other values unchanged."""
    return lambda text: text.lower() if text.lower() in words else text


def _normalize_priority(text: str) -> str:
    severity, sign, priority = text.partition("=")
    return severity.lower() + sign + priority.upper()


_SECONDS, _MINUTES, _DAYS, _BYTES = (
    partial(_convert_to_unit, unit=unit) for unit in ("seconds", "minutes", "days", "bytes")
)
BY_NAME: Mapping[str, Rewrite] = {
    **dict.fromkeys(("--audit", "--class", "--combine", "--compression", "--consistency", "--criticality"), str.lower),
    **dict.fromkeys(("--detector", "--down-to", "--format", "--kind", "--month", "--outcome", "--purpose"), str.lower),
    **dict.fromkeys(("--read", "--role", "--severity", "--skip", "--state", "--status", "--tier"), str.lower),
    **dict.fromkeys(("--approve-at", "--block", "--versions", "--waive", "cron", "data_class", "goal"), str.lower),
    **dict.fromkeys(("kind", "level", "mode", "profile", "scenario", "tier", "work"), str.lower),
    **dict.fromkeys(("--encryption", "switch"), _SWITCH),
    **dict.fromkeys(("--after-seconds", "--interval", "--max-lag", "seconds"), _SECONDS),
    **dict.fromkeys(("--minutes", "--objective", "--operators-within"), _MINUTES),
    **dict.fromkeys(("--days", "--keep-days", "--keep-point-in-time", "--lock-days", "--max-age", "days"), _DAYS),
    **dict.fromkeys(("--max-message-bytes", "--offset"), _BYTES),
    "milliseconds": partial(_convert_to_unit, unit="ms"),
    "percent": partial(_convert_to_unit, unit="percent"),
}
"""The function that normalizes each parameter's value, for parameter names that mean the same in every command."""
BY_VERB: Mapping[tuple[str, str], Rewrite] = {
    ("alert channels add", "--priority"): _normalize_priority,
    ("backup policy set", "--schedule"): str.lower,
    ("bucket create", "--profile"): str.lower,
    ("bucket rules unset", "rules"): str.lower,
    ("compliance retain", "period"): _lowercase_keywords("none"),
    ("dev run", "--profile"): str.lower,
    ("dev up", "--profile"): str.lower,
    ("failover leader", "group"): str.lower,
    ("geo bucket", "--regions"): str.lower,
    ("geo bucket", "--rpo"): _SECONDS,
    ("heal list", "--cause"): str.lower,
    ("heal pace", "rate"): _lowercase_keywords("auto"),
    ("layout show", "--profile"): str.lower,
    ("profile explain", "what"): str.lower,
    ("profile tier", "name"): str.lower,
    ("storage-class set", "name"): str.upper,
}


def normalize_argument(verb: str, parameter: Any, value: Any) -> Any:
    """Normalizes an argument value, or a list of values, for the command `verb`. Raises typer.BadParameter."""
    if isinstance(value, list | tuple):
        return [normalize_argument(verb, parameter, element) for element in value]
    if type(value) is not str:
        return value
    if choices := parameter.type_descriptor.choices:
        return match_spelling(value, (getattr(choice, "value", choice) for choice in choices))
    name = parameter.opts[0]
    try:
        value = BY_VERB.get((verb, name), BY_NAME.get(name, str))(value)
    except InvalidArgument as error:
        raise typer.BadParameter(f"{error.message}; {error.hint}") from None
    if (kind := parameter.type_descriptor.annotation) in (int, float, list[int]):
        with suppress(ValueError):  # typer says what is wrong with it
            if math.isnan(number := float(value)) or (kind is not float and abs(number) > 2 * NUMBER_MAX):
                raise typer.BadParameter(f"{value[:40]!r} is out of range")
    return value
