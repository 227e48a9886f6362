"""Prepares a process of a node, be it the daemon or a gateway worker."""

from __future__ import annotations

import encodings.idna  # noqa: F401 - resolving a name needs it, perhaps when no file can be opened any more

from dwd.net.keys.fips import OpenSsl, require_fips
from dwd.node.config.settings import Settings
from dwd.runtime.allocator import give_memory_back
from dwd.runtime.clock import SystemClock
from dwd.runtime.config.sections import LogFormat
from dwd.runtime.descriptors import RESERVE, RESERVED, DescriptorLimit, raise_limit
from dwd.runtime.observability import logs
from dwd.runtime.process_metrics import watch_process

GC_THRESHOLDS = (5_000, 3, 400)
"""A collection holds the event loop for about half a microsecond an object. The first two numbers bound what all but
full ones look through (25,000 objects), the third keeps those rare. `gc.freeze` exempts what lives since the start.
"""


def prepare_process(settings: Settings) -> DescriptorLimit:
    """Sets up the allocator, file descriptors, the log and the metrics of the process.

    Raises SafetyRefused where FIPS mode is asked for and cannot be had.
    """
    if settings.crypto.fips:
        require_fips(OpenSsl())
    give_memory_back()
    limit = raise_limit()
    RESERVED.hold(RESERVE)
    wanted = settings.telemetry.log_format
    logs.configure(
        level=logs.Level(settings.telemetry.log_level.value),
        node=settings.node.name,
        as_json=None if wanted is LogFormat.AUTO else wanted is LogFormat.JSON,
    )
    watch_process(SystemClock())
    return limit
