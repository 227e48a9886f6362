"""The releases of dwd, and which of them may run in one cluster.

A series is a release without its patch number. A binary runs clusters of its own series and of the one before it.
Patches change no format and no version, so they need no finalising. docs/versions.md is written from this table.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass

from dwd.base.errors import InvalidArgument, VersionRefused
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
        """Like "1.1"."""
        return f"{self.major}.{self.minor}"

    @classmethod
    def parse(cls, text: str) -> Release:
        """Raises InvalidArgument."""
        if (found := _RELEASE.fullmatch(text)) is None:
            raise InvalidArgument("release.malformed", "that is not a release", hint="write it like 1.1.0")
        return cls(*map(int, found.groups()))


def releases_among(names: Iterable[str]) -> tuple[Release, ...]:
    """Returns the names that are releases, the oldest first."""
    return tuple(sorted(Release.parse(name) for name in names if _RELEASE.fullmatch(name)))


@dataclass(frozen=True, slots=True, kw_only=True)
class Series:
    """What all releases of one series have in common."""

    name: str
    follows: str
    """The series whose clusters it also runs. The first follows none."""
    version: int
    """The active version of a cluster that is finalised at this series (`dwd.meta.core.versions`)."""


SERIES = (
    Series(name="1.0", follows="", version=17),
    Series(name="1.1", follows="1.0", version=18),
)
"""Oldest first. A row never changes once it was released. A later binary tells its own row: `dwd examine`."""

THIS = Release.parse(VERSION)
THIS_SERIES = next(series for series in SERIES if series.name == THIS.series)
PREVIOUS_SERIES = next(series for series in SERIES if series.name == THIS_SERIES.follows)
"""This binary's window is that series and its own."""


def series_at(version: int) -> Series:
    """Returns the series that a cluster with this active version is finalised at."""
    return next((series for series in reversed(SERIES) if series.version <= version), SERIES[0])


def require_in_window(version: int, what: str, *, series: str = "") -> None:
    """Raises VersionRefused unless this binary runs clusters of that active version.

    `what` has the version, like "the cluster". `series` is its name, which a later binary may have left.
    """
    window = f"dwd {THIS} runs only clusters of {PREVIOUS_SERIES.name} and {THIS_SERIES.name}"
    if version > THIS_SERIES.version:
        later = f"dwd {series}" if series else "a later dwd"
        raise VersionRefused(
            "release.finalized",
            f"{what} is finalised at {later} (active version {version}), and {window}",
            hint=f"run {later}; `dwctl upgrade rollback` says whether there is a way back",
        )
    found = series_at(version)
    if found not in {PREVIOUS_SERIES, THIS_SERIES}:
        step = next(one.name for one in SERIES if one.follows == found.name)
        raise VersionRefused(
            "release.skipped",
            f"{what} is finalised at dwd {found.name} (active version {version}), and {window}",
            hint=f"no series can be skipped: upgrade to {step}, and run `dwctl upgrade finalize` first",
        )
