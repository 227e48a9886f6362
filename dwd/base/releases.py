"""Lists the releases of dwd, and defines which releases may run together in one cluster.

A series is a release without its patch number, such as 1.1. A binary opens the data of its own series and of all
earlier series. Daemons that run together, as in a rolling upgrade, must belong to the same series or to two consecutive
series.

A cluster's active version is an integer that says which data formats its nodes may use. An upgrade to a new series ends
with finalization, which raises the active version and so enables new formats. A patch release changes no format, so it
needs no finalization. docs/versions.md is generated from `SERIES`.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass

from dwd.base.errors import InvalidArgument, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.version import VERSION

_RELEASE = re.compile(r"(0|[1-9][0-9]{0,3})\.(0|[1-9][0-9]{0,3})\.(0|[1-9][0-9]{0,3})", re.ASCII)


@dataclass(frozen=True, slots=True, order=True)
class Release:
    """A binary's version, like 1.1.0."""

    major: int
    minor: int
    patch: int

    def __str__(self) -> str:
        return f"{self.series}.{self.patch}"

    @property
    def series(self) -> str:
        """The version without its patch number, such as "1.1"."""
        return f"{self.major}.{self.minor}"

    @classmethod
    def parse(cls, text: str) -> Release:
        """Parses a version such as "1.1.0". Raises InvalidArgument."""
        if (match := _RELEASE.fullmatch(text)) is None:
            raise InvalidArgument("release.malformed", "invalid release number", hint="use a value like 1.1.0")
        return cls(*map(int, match.groups()))


def parse_releases(names: Iterable[str]) -> tuple[Release, ...]:
    """Parses the names that are valid release numbers and skips the rest. Returns the releases oldest first."""
    return tuple(sorted(Release.parse(name) for name in names if _RELEASE.fullmatch(name)))


@frozen
class Series:
    """A release series: all releases with the same major and minor number."""

    name: str
    follows: str
    """The previous series, which may run alongside this one during a rolling upgrade. Empty for the first."""
    version: int
    """The active version of a cluster that is finalised at this series (`dwd.meta.core.versions`)."""


SERIES = (
    Series(name="1.0", follows="", version=17),
    Series(name="1.1", follows="1.0", version=18),
    Series(name="1.2", follows="1.1", version=19),
    Series(name="1.3", follows="1.2", version=20),
    Series(name="1.4", follows="1.3", version=21),
    Series(name="1.5", follows="1.4", version=22),
    Series(name="2.0", follows="1.5", version=23),
)
"""All known series, oldest first. An entry never changes once it is released.

Later series are missing here. A binary of such a series reports its `Series` through the command `dwd examine`.
"""

THIS = Release.parse(VERSION)
THIS_SERIES = next(series for series in SERIES if series.name == THIS.series)
PREVIOUS_SERIES = next(series for series in SERIES if series.name == THIS_SERIES.follows)
"""The series before THIS_SERIES. A rolling upgrade to this binary must start from one of these two series."""
OLDEST_SERVED_SERIES = next(series for series in SERIES if series.name == "1.5")
"""The series whose formats all code outside the state machines assumes. An older store upgrades itself at its start."""


def series_for_active_version(version: int) -> Series:
    """Returns the release series (major.minor) at which a cluster with this active version is finalized."""
    return next((series for series in reversed(SERIES) if series.version <= version), SERIES[0])


def skips_a_series(source: Release, target: Release) -> bool:
    """Returns whether going from `source` to `target` skips a series (major.minor) that this binary knows."""
    between = (Release.parse(f"{series.name}.0") for series in SERIES if series.name != target.series)
    return any(source < release < target for release in between)


def require_not_later(version: int, what: str, *, series: str = "") -> None:
    """Raises VersionRefused if the active version belongs to a newer series than this binary.

    `what` is the subject of the message, such as "the data". `series` is the series name, if a newer binary recorded
    it.
    """
    if version > THIS_SERIES.version:
        later = f"dwd {series}" if series else "a newer dwd"
        raise VersionRefused(
            "release.finalized",
            (
                f"{what} is finalized at {later} (active version {version}), but dwd {THIS} supports only "
                f"clusters up to {THIS_SERIES.name}"
            ),
            hint=f"run {later}; `dwctl upgrade rollback` shows whether a rollback is possible",
        )
