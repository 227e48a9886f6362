"""`dwd check-config`: checks whether a daemon could start on this machine with these settings.

It also works while the daemon runs, because people check before a restart.
"""

from collections.abc import Container, Iterator

from dwd.base.clock import Clock
from dwd.base.errors import DwError, SafetyRefused
from dwd.net.pki import identity
from dwd.node.config.check import check
from dwd.node.config.faults import Fault
from dwd.node.config.settings import Settings
from dwd.node.data_dir.paths import check_owner, paths_of
from dwd.node.metadata_copy.search import require_nothing_to_restore
from dwd.runtime import portable
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files
from dwd.runtime.processes import find_lock_holder, listening_ports


def find_config_faults(settings: Settings, files: Files, *, clock: Clock) -> list[Fault]:
    """Returns all faults in the settings and in the resources that they name. Changes nothing."""
    paths = paths_of(settings)
    return [
        *check(settings, clock=clock, own_ports=_find_own_ports(settings, paths)),
        *_check_data_dir(paths, files, clock),
        *_find_lost_metadata(settings, files),
    ]


def _find_lost_metadata(settings: Settings, files: Files) -> Iterator[Fault]:
    try:
        require_nothing_to_restore(settings, files)
    except SafetyRefused as error:
        yield Fault(path="node.data_dir", message=error.message, hint=error.hint)
    except DwError, OSError:  # the other checks report directories that cannot be read
        return


def _find_own_ports(settings: Settings, paths: Paths) -> Container[int]:
    """Returns the ports of the daemon that runs on this data directory.

    Returns all configured ports if that daemon cannot be inspected.
    """
    daemon_pid = find_lock_holder(paths.lock)
    if daemon_pid is None:
        return ()
    ports = listening_ports(daemon_pid)
    return {address.port for address in settings.listen_addresses.values()} if ports is None else ports


def _check_data_dir(paths: Paths, files: Files, clock: Clock) -> Iterator[Fault]:
    """Yields a fault if `dwd run` would refuse the data directory.

    `dwd run` refuses data that has no owner marker, or that comes from another node, another cluster or an incompatible
    release. Another check reports a broken identity.
    """
    try:
        if not identity.exists(paths.identity) or not portable.is_dir(paths.data):
            return
        node_identity = identity.load(paths.identity, clock=clock)
    except DwError, OSError:
        return
    try:
        check_owner(files, paths, cluster=node_identity.cluster_id, node=node_identity.node_id)
    except DwError as error:
        yield Fault(path="node.data_dir", message=error.message, hint=error.hint)
