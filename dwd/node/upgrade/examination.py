"""Finds what would keep a release from running on this node under a supervisor."""

import os
from functools import partial
from pathlib import Path

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.features.upgrade.slots.examiner import Examiner
from dwd.features.upgrade.slots.release_directory import ReleaseDirectory
from dwd.node.config.faults import Fault
from dwd.node.config.load import load_with_faults
from dwd.node.config.settings import find_supervisor_conflicts
from dwd.runtime.config.paths import Paths


def make_examiner(config: Path | None, release_dir: ReleaseDirectory, paths: Paths, clock: Clock) -> Examiner:
    return Examiner(
        release_dir, config, marker=paths.data_marker, own_faults=partial(find_port_conflicts, config), clock=clock
    )


def find_port_conflicts(config: Path | None) -> list[Fault]:
    """Returns the settings in the file `config` that clash with the supervisor's port.

    The daemon does not check for this, because it may run without a supervisor. No other setting is checked here,
    because the file may be written for another release than the supervisor's.
    """
    try:
        settings, _, _ = load_with_faults(config, os.environ)
    except DwError:
        return []
    return list(find_supervisor_conflicts(settings))
