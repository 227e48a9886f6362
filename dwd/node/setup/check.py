"""`dwd check-config`: whether a daemon could start with these settings, here and now; also while one runs, as people
check before a restart.
"""

from __future__ import annotations

from collections.abc import Container, Iterator

from dwd.base.clock import Clock
from dwd.base.errors import DwError, SafetyRefused
from dwd.features.upgrade.offline.catalogue import OFFLINE
from dwd.features.upgrade.offline.history import MigrationHistory
from dwd.net.pki import identity
from dwd.node.config.check import check
from dwd.node.config.faults import Fault
from dwd.node.config.settings import Settings
from dwd.node.data_dir.paths import check_owner, paths_of
from dwd.node.metadata_copy.search import require_nothing_to_restore
from dwd.runtime import portable
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files
from dwd.runtime.processes import listening_ports, lock_holder


def faults_of(settings: Settings, files: Files, *, clock: Clock) -> list[Fault]:
    """Return all faults of the settings and of what they point at. Changes nothing."""
    paths = paths_of(settings)
    return [
        *check(settings, clock=clock, own_ports=_own_ports(settings, paths)),
        *_data(paths, files, clock),
        *_find_lost_metadata(settings, files),
    ]


def _find_lost_metadata(settings: Settings, files: Files) -> Iterator[Fault]:
    try:
        require_nothing_to_restore(settings, files)
    except SafetyRefused as error:
        yield Fault(path="node.data_dir", message=error.message, hint=error.hint)
    except (DwError, OSError):  # the other checks report directories that cannot be read
        return


def _own_ports(settings: Settings, paths: Paths) -> Container[int]:
    """Return what the daemon that runs on this data directory listens at; all that is set where it does not let us
    look.
    """
    daemon = lock_holder(paths.lock)
    if daemon is None:
        return ()
    held = listening_ports(daemon)
    return {address.port for address in settings.bound.values()} if held is None else held


def _data(paths: Paths, files: Files, clock: Clock) -> Iterator[Fault]:
    """Find data of another node, cluster or release, or of nobody: what `dwd run` would refuse. A broken identity is
    told already.
    """
    try:
        if not identity.exists(paths.identity) or not portable.is_dir(paths.data):
            return
        who = identity.load(paths.identity, clock=clock)
    except (DwError, OSError):
        return
    try:
        check_owner(files, paths, cluster=who.cluster_id, node=who.node_id)
        MigrationHistory(files, paths.migrations).require_known(OFFLINE)
    except DwError as error:
        yield Fault(path="node.data_dir", message=error.message, hint=error.hint)
