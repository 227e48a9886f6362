"""Control as this node last had it, read from its own database while the daemon does not run.

It may be behind what the cluster knows by now. Whoever reads holds the claim on the data directory (`claim_data`).
"""

from __future__ import annotations

from dwd.base.errors import Corrupt, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, ClusterId, Stamp, hex_id
from dwd.meta.core.control import read
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.versions import KNOWN
from dwd.meta.store import database
from dwd.meta.store.database import SqliteTx, translated
from dwd.meta.store.generations import Generations
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files

NO_COPY = "take another node of the cluster, one that was a member for some time"


@frozen
class StoppedControl:
    """`stamp` is of the last change that this node applied."""

    topology: Topology
    stamp: Stamp


def read_stopped(paths: Paths, files: Files, cluster: ClusterId) -> StoppedControl:
    """Read this node's copy of control while its daemon is stopped. Raises NotFound (no copy here), Corrupt (damaged,
    or not to be trusted), VersionRefused, StorageFailed.
    """
    generations = Generations(paths.groups / f"group-{hex_id(CONTROL_GROUP)}", files)
    live = generations.live()
    if live is None:
        raise NotFound("recover.no_control", f"{paths.groups} holds no copy of control", hint=NO_COPY)
    reason = generations.quarantined()
    if reason is not None:
        raise Corrupt("recover.quarantined", f"the copy of control here is not to be trusted: {reason}", hint=NO_COPY)
    with translated("reading control"):
        connection = database.connect_reader(live, vfs="")
        try:
            database.check_identity(connection, cluster=cluster, group=CONTROL_GROUP, versions=KNOWN)
            connection.execute("BEGIN")
            topology = read.topology(SqliteTx(connection))
            stamp = database.read_position(connection).stamp
            connection.execute("COMMIT")
        finally:
            connection.close()
    return StoppedControl(topology=topology, stamp=stamp)
