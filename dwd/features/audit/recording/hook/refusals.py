"""Keeps refusals from flooding the audit log: the first are recorded one by one, and the rest as counts.

Invariants: every refusal is in exactly one record; a period yields at most SINGLES_MAX + SOURCES_MAX records, and
one for each API and error code beyond that.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, replace

from dwd.base.formats.audit.events import AuditEvent, encode_event
from dwd.base.units import KIB, MIB
from dwd.features.audit.recording.hook.events import NAMES, event_of, names_of, outcome_of
from dwd.net.middleware.request import Request

SINGLES_PER_SOURCE = 20
SINGLES_MAX = 1_000
SOURCES_MAX = 1_024
STRANGERS_BYTES_MAX = MIB
STRANGERS_BYTES_A_PERIOD = 16 * KIB
"""Records are kept for years, so strangers have an allowance of bytes, which each period fills up by so many."""

Source = tuple[str, str, str, str]
"""The door, the caller, the address and the code."""


@dataclass(slots=True)
class _SourceCounts:
    singles: int = 0
    counted: int = 0
    common: AuditEvent | None = None
    """It keeps those of the NAMES that all counted refusals have in common."""
    last_ms: int = 0


class RefusalCounts:
    """The refusals of one period. Single records get only the upper half of the allowance, and counts the rest."""

    def __init__(self, bytes_max: float = math.inf) -> None:
        self._bytes_max = self._bytes_left = bytes_max
        self._sources: dict[Source, _SourceCounts] = {}
        self._singles = 0

    def add(self, request: Request, at_ms: int, *, brief: bool = False) -> AuditEvent | None:
        """Returns the act to record, unless the refusal was only counted. A `brief` one is always only counted."""
        source: Source = (request.door, request.who, request.address, request.code)
        crowded = len(self._sources) >= SOURCES_MAX or self._bytes_left <= 0
        nameless = (brief and is_anonymous(request)) or (crowded and source not in self._sources)
        if nameless:
            source = (request.door, "", "", request.code)
        counts = self._sources.get(source) or self._sources.setdefault(source, _SourceCounts())
        has_room = self._singles < SINGLES_MAX and self._bytes_left >= self._bytes_max / 2
        if has_room and counts.singles < SINGLES_PER_SOURCE and not (nameless or brief):
            counts.singles += 1
            self._singles += 1
            return self._charged(event_of(request, outcome_of(request), at_ms))
        counts.counted, counts.last_ms = counts.counted + 1, at_ms
        if (common := counts.common) is None:
            event = event_of(request, outcome_of(request), at_ms)
            event = replace(event, user="", address="", bucket="", target="") if nameless else event
            counts.common = self._charged(replace(event, request_id="", purpose="", before="", after="", detail=""))
            return None
        for name, text in zip(NAMES, names_of(request), strict=True):
            if (kept := getattr(common, name)) and kept != text:
                counts.common = common = replace(common, **{name: ""})  # type: ignore[arg-type]
        return None

    def close(self) -> list[AuditEvent]:
        """Returns a record for each count, and begins the next period."""
        tallies, self._sources, self._singles = self._sources.values(), {}, 0
        self._bytes_left = min(self._bytes_max, max(0, self._bytes_left) + STRANGERS_BYTES_A_PERIOD)
        return [
            replace(one.common, detail=f"count={one.counted} until_ms={one.last_ms}")
            for one in tallies
            if one.common is not None
        ]

    def _charged(self, event: AuditEvent) -> AuditEvent:
        self._bytes_left -= len(encode_event(event))
        return event


def is_anonymous(request: Request) -> bool:
    """Anybody may hold a presigned URL."""
    return request.presigned or not request.who
