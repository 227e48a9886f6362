"""The dependencies that all parts of a node share: settings, identity, clock, randomness, files and the data lock."""

import resource
from collections.abc import Callable
from dataclasses import field
from pathlib import Path

from dwd.base.clock import Clock, Rng
from dwd.base.frozen import frozen
from dwd.meta.core.control.rows import Domain
from dwd.net.keys.keyring import Keyring, decrypt_keyring
from dwd.net.middleware.chain import Middleware
from dwd.net.pki import identity as identities
from dwd.net.pki.identity import Identity
from dwd.node.config.descriptors import compute_fd_budget
from dwd.node.config.running import RunningSettings
from dwd.node.config.settings import Settings
from dwd.node.data_dir.paths import DataClaim, count_peers, lock_data_dir, paths_of
from dwd.node.data_dir.starts import StartTokens
from dwd.node.identity.recoveries import log_recoveries as tell_recoveries
from dwd.node.membership.removal import require_not_removed
from dwd.node.ports import Ports
from dwd.raft.quorum_loss.epochs import Epochs
from dwd.runtime.clock import SystemClock, SystemRng
from dwd.runtime.config.fd_budget import FdBudget
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files
from dwd.runtime.passes import PassDirectory, Passes
from dwd.runtime.wal_index import require_shared_mappings


@frozen
class ProcessContext:
    """The dependencies of every process of a node: the daemon and each gateway worker."""

    settings: Settings
    paths: Paths
    identity: Identity
    keyring: Keyring = field(repr=False)
    clock: Clock
    rng: Rng


@frozen
class NodeContext(ProcessContext):
    """Adds the dependencies that only the daemon has. `on_fatal` stops the node."""

    running: RunningSettings
    """The settings as they are now. `settings` has the values of the node's start."""
    files: Files
    vfs: str
    """The name of the SQLite VFS of all databases. It is empty for SQLite's default VFS."""
    claim: DataClaim
    starts: StartTokens
    epochs: Epochs
    """The data directory's recovery epoch, which counts the cluster's recoveries from a loss of quorum."""
    data_is_old: bool
    """True if the data directory is an older copy of the one that this node last used."""
    domain: Domain
    started: float
    descriptors: FdBudget
    """How the file descriptor limit is divided between storage and the connections of each listener."""
    on_fatal: Callable[[BaseException], None]
    ports: Ports
    device_paths: list[Path]
    """The node's device directories. Unlike those of `settings`, they change when an operator adds a disk."""
    passes: Passes = field(default_factory=lambda: Passes(SystemClock()))
    middleware: Middleware = field(default_factory=Middleware)
    """The middleware chain, whose checks and observers apply to all APIs."""


@frozen
class Restart:
    """Lets the daemon restart itself: `begin` stops it gracefully, and its command then runs again."""

    config: Path | None
    """The settings file that the next start reads."""
    begin: Callable[[], None]


def load_context(
    settings: Settings, ports: Ports, on_fatal: Callable[[BaseException], None], *, although_fenced: bool = False
) -> NodeContext:
    """Loads this node's identity and locks its data directory.

    Raises NotFound if this machine is not a node yet, and Conflict if the node is already running. An invalid identity
    or data directory raises other DwErrors.
    """
    disk, clock = ports.disk, ports.clock
    rng, files, paths = SystemRng(), disk.files, paths_of(settings)
    identity = identities.load(paths.identity, clock=clock)
    require_not_removed(files, paths, identity)
    tell_recoveries(files, paths)
    ring = decrypt_keyring(identity.sealing, files.read(paths.keyring))
    claim = lock_data_dir(files, paths, cluster=identity.cluster_id, node=identity.node_id)
    starts = StartTokens(paths, files, rng)
    if claim.fresh:
        starts.drop_tokens(paths.data)
    try:
        require_shared_mappings(paths.data)
        epochs = Epochs(files, paths.recovery, clock)
        if not although_fenced:
            epochs.require_unfenced()
    except BaseException:
        claim.release()
        raise
    node, running = settings.node, RunningSettings(settings, paths)
    return NodeContext(
        settings=running.current,
        running=running,
        paths=paths,
        identity=identity,
        keyring=ring,
        clock=clock,
        rng=rng,
        files=files,
        vfs=disk.vfs,
        claim=claim,
        starts=starts,
        epochs=epochs,
        data_is_old=starts.is_outdated_copy(paths.data),
        domain=Domain(region=node.region, zone=node.zone, rack=node.rack),
        started=clock.monotonic(),
        descriptors=compute_fd_budget(
            settings, resource.getrlimit(resource.RLIMIT_NOFILE)[0], count_peers(files, paths)
        ),
        on_fatal=on_fatal,
        ports=ports,
        device_paths=[device.path for device in settings.devices],
        passes=Passes(clock, PassDirectory(files=files, path=paths.scan_progress_dir)),
    )
