"""Chooses the port and the message size of a sink where the operator gave none."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from urllib.parse import urlsplit

from dwd.base.errors import DwError
from dwd.features.audit.siem.core.sinks import OVER_SYSLOG, Sink
from dwd.features.audit.siem.core.syslog import MESSAGE_BYTES_DEFAULT
from dwd.features.audit.siem.delivery import reach_of
from dwd.meta.core.command_versions import too_early
from dwd.net.http.egress import DIAL_SECONDS, connected

MESSAGE_SIZE_VERSION = 19
PROBE_SECONDS = DIAL_SECONDS + 1
"""This leaves time for a second address of the name."""


async def with_port(sink: Sink, vendor_port: int, old: Sink | None) -> Sink:
    """Moves a sink to its vendor's port, unless only its present port is open. A replaced sink keeps its port."""
    moved = replace(sink, endpoint=f"{sink.endpoint.rpartition(':')[0]}:{vendor_port}")
    if old and old.endpoint in {sink.endpoint, moved.endpoint}:
        return replace(sink, endpoint=old.endpoint)
    is_open, is_vendor_open = await asyncio.gather(_is_open(sink), _is_open(moved))
    return sink if is_open and not is_vendor_open else moved


def with_message_size(sink: Sink, old: Sink | None, *, is_given: bool, active_version: int) -> Sink:
    """A replaced sink keeps its size. Raises Conflict while some node may not obey a size that is given."""
    if active_version < MESSAGE_SIZE_VERSION:
        if sink.message_bytes_max:
            raise too_early("a message size", MESSAGE_SIZE_VERSION)
        return sink
    if is_given or sink.kind not in OVER_SYSLOG:
        return sink
    size = old.message_bytes_max if old and old.kind in OVER_SYSLOG else MESSAGE_BYTES_DEFAULT
    return replace(sink, message_bytes_max=size)


async def _is_open(sink: Sink) -> bool:
    place = urlsplit(sink.endpoint)
    try:
        async with asyncio.timeout(PROBE_SECONDS):
            (await connected(place.hostname or "", place.port or 0, reach_of(sink))).close()
    except (DwError, OSError):
        return False
    return True
