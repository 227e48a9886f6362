"""Parses the arguments of the job "upgrade.roll" into an `UpgradeSpec`. Omitted arguments get their defaults."""

from collections.abc import Mapping

from dwd.base.choices import parse_choice
from dwd.base.errors import InvalidArgument
from dwd.base.numbers import parse_number
from dwd.base.releases import Release
from dwd.base.units import DAY_SECONDS
from dwd.features.upgrade.core.values import LEAVE_SECONDS, SOAK_SECONDS, Method, OnFailure, UpgradeSpec

AT_ONCE_MAX = 16
_BAD = "upgrade.arguments"
_RANGES = {
    "soak": (0, 7 * DAY_SECONDS),
    "auto_finalize": (0, 90 * DAY_SECONDS),
    "at_once": (1, AT_ONCE_MAX),
    "leave": (0, 300),
}
_NAMES = ("target", "method", "canary", "on_failure", "waive", *_RANGES)


def parse_spec(arguments: Mapping[str, str], *, method: Method = Method.SLOTS) -> UpgradeSpec:
    """Parses the job's arguments, with `method` as the default method. Raises InvalidArgument."""
    if unknown := sorted(arguments.keys() - set(_NAMES)):
        raise bad_arguments_error(
            f"unknown upgrade argument {unknown[0][:40]!r}", f"supported arguments: {', '.join(_NAMES)}"
        )
    if "target" not in arguments:
        raise bad_arguments_error("an upgrade requires a target release", "specify a release, such as 1.1.0")
    numbers = {name: _parse_in_range(name, arguments[name]) for name in _RANGES if name in arguments}
    return UpgradeSpec(
        target=str(Release.parse(arguments["target"])),
        method=parse_choice(Method, arguments.get("method", method), "method", _BAD),
        canary=arguments.get("canary", ""),
        soak_seconds=numbers.get("soak", SOAK_SECONDS),
        on_failure=parse_choice(OnFailure, arguments.get("on_failure", OnFailure.STOP), "on_failure", _BAD),
        auto_finalize_seconds=numbers.get("auto_finalize"),
        waived=tuple(sorted(set(arguments.get("waive", "").replace(",", " ").split()))),
        at_once=numbers.get("at_once"),
        leave_seconds=numbers.get("leave", LEAVE_SECONDS),
    )


def bad_arguments_error(message: str, hint: str) -> InvalidArgument:
    return InvalidArgument(_BAD, message, hint=hint)


def _parse_in_range(name: str, text: str) -> int:
    least, most = _RANGES[name]
    if (number := parse_number(text)) is None or not least <= number <= most:
        unit = "nodes" if name == "at_once" else "seconds"
        raise bad_arguments_error(f"{name} is out of range", f"specify {least} to {most} {unit}")
    return number
