"""The releases of dwd, and which of them may run in one cluster.

A series is a release without its patch number. A binary runs clusters of its own series and of the one before it.
Patches change no format and no version, so they need no finalising. docs/versions.md is written from this table.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from dwd.base.errors import InvalidArgument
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
"""Oldest first. A row never changes once it was released. A later binary tells its own row: `dwd about`."""

THIS = Release.parse(VERSION)
THIS_SERIES = next(series for series in SERIES if series.name == THIS.series)


def series_at(version: int) -> Series:
    """Returns the series that a cluster with this active version is finalised at."""
    return next((series for series in reversed(SERIES) if series.version <= version), SERIES[0])
