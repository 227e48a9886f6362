"""Restores a lost data_dir or identity_dir when the node is started, so that a replaced disk needs no other command.

Invariant: this never gives up changes that may still exist on a disk that is not mounted, or on the other of two
nodes. It refuses instead, and the operator can overrule that with `dwd restore-metadata`.
"""

import os
from pathlib import Path

import structlog

from dwd.base.errors import InvalidArgument, NotFound, SafetyRefused
from dwd.base.escaping import quote_for_shell
from dwd.base.units import DAY_SECONDS, format_instant
from dwd.net.pki import identity as identities
from dwd.node.config.settings import Settings
from dwd.node.data_dir.paths import paths_of
from dwd.node.interpreter import build_process_options, configure_logs
from dwd.node.metadata_copy.restore import restore_metadata
from dwd.node.metadata_copy.search import RESTORING, find_copy_of_lost_directory
from dwd.runtime.clock import SystemClock, SystemRng
from dwd.runtime.files import Files
from dwd.runtime.notify import create_notifier

_log = structlog.get_logger("dwd.node")


def restore_if_lost(settings: Settings, files: Files, config: Path | None) -> None:
    """Restores the directories that are empty although a device has a copy of them. Call it outside an event loop.

    `config` is the settings file, for the hint of a refusal. Raises SafetyRefused, Conflict, Corrupt or StorageFailed.
    """
    paths = paths_of(settings)
    is_intact = identities.exists(paths.identity) and files.exists(paths.data_marker)
    if is_intact or files.exists(paths.pending_join_file):
        return
    if not files.exists(paths.data / RESTORING) and find_copy_of_lost_directory(settings, files) is None:
        return
    configure_logs(build_process_options(settings))
    create_notifier(os.environ).extend_start(DAY_SECONDS, "restoring the metadata from its copy on the devices")
    try:
        restored = restore_metadata(
            settings, None, files=files, clock=SystemClock(), rng=SystemRng(), is_automatic=True
        )
    except (InvalidArgument, NotFound, SafetyRefused) as error:
        message = f"this node's metadata is missing, and was not restored: {error.message}"
        option = f" (it needs --config {quote_for_shell(config)})" if config and "`dwd " in error.hint else ""
        raise SafetyRefused("node.metadata_lost", message, hint=error.hint + option) from error
    _log.warning(
        "restored from the copy on the devices",
        directories=restored.directories,
        device=str(restored.device),
        copied_at=format_instant(restored.manifest.unix_ms),
        warnings=restored.warnings,
        hint="run `dwctl cluster verify`",
    )
