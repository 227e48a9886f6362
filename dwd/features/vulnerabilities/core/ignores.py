"""Parses the TOML file that lists the vulnerability findings to ignore temporarily.

[[ignore]]
id = "CVE-2026-1234"          # or any of its aliases
package = "lxml"              # optional
reason = "dwd parses no HTML"
until = 2027-03-31            # the last day, in UTC
"""

from datetime import date
from typing import Annotated

from packaging.utils import canonicalize_name
from pydantic import ConfigDict, StringConstraints

from dwd.base.errors import Corrupt, InvalidArgument
from dwd.base.toml_text import parse_toml
from dwd.features.vulnerabilities.core.external import ExternalModel, Word, parse_document
from dwd.features.vulnerabilities.core.values import Vulnerability

DAYS_MAX = 366
"""The longest that a finding can be ignored before it must be reviewed again."""


class Ignore(ExternalModel):
    model_config = ConfigDict(extra="forbid")

    id: Word
    package: str = ""
    reason: Annotated[str, StringConstraints(strip_whitespace=True, min_length=1)]
    until: date

    def covers(self, finding: Vulnerability) -> bool:
        names = {name.upper() for name in (finding.id, *finding.aliases)}
        return self.id.upper() in names and canonicalize_name(self.package) in {"", finding.component.name}


class _File(ExternalModel):
    model_config = ConfigDict(extra="forbid")

    ignore: tuple[Ignore, ...] = ()


def read_ignores(text: str, name: str, today: date) -> tuple[Ignore, ...]:
    """Parses an ignore file. Raises InvalidArgument advisories.bad_ignore."""
    try:
        ignores = parse_document(_File, parse_toml(text), name).ignore
    except ValueError as error:
        raise _make_ignore_error(f"{name} is not valid TOML: {error}") from None
    except Corrupt as error:
        raise _make_ignore_error(error.message) from None
    for ignore in ignores:
        if (ignore.until - today).days > DAYS_MAX:
            raise _make_ignore_error(f"{name} ignores {ignore.id} for more than a year")
    return ignores


def _make_ignore_error(message: str) -> InvalidArgument:
    hint = "give each [[ignore]] an id, a reason and an expiry date within a year, such as until = 2027-03-31"
    return InvalidArgument("advisories.bad_ignore", message, hint=hint)
