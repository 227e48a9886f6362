"""Sets up one of a node's processes: the daemon, a gateway worker (which serves S3) or a device process."""

import encodings.idna  # noqa: F401 - resolving a name needs it, perhaps when no file can be opened any more
from typing import TYPE_CHECKING

from dwd.base.frozen import frozen
from dwd.net.keys.fips import OpenSsl, require_fips
from dwd.runtime.allocator import choose_arenas, configure_malloc
from dwd.runtime.clock import SystemClock
from dwd.runtime.descriptors import RESERVE, RESERVED, DescriptorLimit, raise_limit
from dwd.runtime.isal_library import install_fastest_crc32c
from dwd.runtime.observability import logs
from dwd.runtime.process_metrics import watch_process
from dwd.runtime.resources import cores

if TYPE_CHECKING:
    from dwd.node.config.settings import Settings

GC_THRESHOLDS = (5_000, 3, 400)
"""The garbage collector's thresholds. A collection blocks the event loop for about 0.5 us per object.

The first two limit partial collections to 25,000 objects, and the third keeps full ones rare. `gc.freeze` exempts the
objects created at startup.
"""


@frozen
class ProcessOptions:
    """The settings that every process needs.

    If `json_logs` is None, the log format depends on whether the output is a terminal.
    """

    node: str
    log_level: str
    json_logs: bool | None
    fips: bool


def build_process_options(settings: Settings) -> ProcessOptions:
    telemetry = settings.telemetry
    json_logs = None if telemetry.log_format.value == "auto" else telemetry.log_format.value == "json"
    return ProcessOptions(
        node=settings.node.name, log_level=telemetry.log_level.value, json_logs=json_logs, fips=settings.crypto.fips
    )


def prepare_process(options: ProcessOptions) -> DescriptorLimit:
    """Sets up the allocator, checksums, file descriptors, the log and the metrics of the process.

    Raises SafetyRefused if FIPS mode is requested but unavailable.
    """
    if options.fips:
        require_fips(OpenSsl())
    configure_malloc(choose_arenas(cores()))
    install_fastest_crc32c()
    limit = raise_limit()
    RESERVED.resize(RESERVE)
    configure_logs(options)
    watch_process(SystemClock())
    return limit


def configure_logs(options: ProcessOptions) -> None:
    logs.configure(level=logs.Level(options.log_level), node=options.node, as_json=options.json_logs)
