"""Errors in the settings. They are collected and reported together."""

from collections.abc import Sequence
from pathlib import Path

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.validation.fields import Refusal, field_error


@frozen
class Fault:
    """One error in the settings. `path` is its key, such as "device[1].path", or empty for the whole file."""

    path: str
    message: str
    hint: str = ""
    rule: str = "fit"
    allowed: str = "a value that is consistent with the other settings and this machine"

    @property
    def json_fields(self) -> dict[str, str]:
        """The fault as commands print it in JSON."""
        return {"path": self.path, "message": self.message, "hint": self.hint}

    def __str__(self) -> str:
        place = f"{self.path}: " if self.path else ""
        return f"{place}{self.message}" + (f" ({self.hint})" if self.hint else "")


def build_config_error(source: Path | str | None, faults: Sequence[Fault]) -> InvalidArgument:
    """Builds one error that lists all faults, one per line. Its structured fields describe only the first fault."""
    count = "1 error" if len(faults) == 1 else f"{len(faults)} errors"
    lines = [f"{source or 'the environment'} has {count}:", *(f"  {fault}" for fault in faults)]
    refusal = Refusal(
        code="config.invalid", message="\n".join(lines), hint="run `dwd config` for a description of every key"
    )
    first = faults[0]
    return field_error(
        first.path.partition(" ")[0] or "settings", first.rule, first.allowed, refusal, faults=len(faults)
    )
