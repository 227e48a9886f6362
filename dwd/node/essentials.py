"""What every part of a node is built with: settings, identity, clock, chance, files, the claim on the data."""

from __future__ import annotations

import resource
from collections.abc import Callable
from dataclasses import dataclass, field

from dwd.base.clock import Clock, Rng
from dwd.config.descriptors import Shares, shares
from dwd.config.settings import Settings
from dwd.doors.seam import Seam
from dwd.meta.core.control.rows import Domain
from dwd.node.paths import DataClaim, Paths, claim_data, paths_of
from dwd.node.ports import Ports
from dwd.node.recoveries import tell as tell_recoveries
from dwd.node.removal import require_not_removed
from dwd.node.starts import Starts
from dwd.raft.quorum_loss.epochs import Epochs
from dwd.runtime.clock import SystemRng
from dwd.runtime.files import Files
from dwd.security import identity as identities
from dwd.security.identity import Identity
from dwd.security.keyring import Keyring, open_keyring


@dataclass(frozen=True, slots=True, kw_only=True)
class Basics:
    """What every process of a node has: the daemon, and each of its gateway workers."""

    settings: Settings
    paths: Paths
    identity: Identity
    keyring: Keyring = field(repr=False)
    clock: Clock
    rng: Rng


@dataclass(frozen=True, slots=True, kw_only=True)
class Essentials(Basics):
    """What the daemon alone has. `on_fatal` ends the node."""

    files: Files
    vfs: str
    """The SQLite VFS of all databases, empty for the system's."""
    claim: DataClaim
    starts: Starts
    epochs: Epochs
    """The recovery epoch of what lies in the data directory."""
    data_is_old: bool
    """The data directory is an older copy of what this node last ran with."""
    domain: Domain
    started: float
    descriptors: Shares
    """How many connections there are descriptors for."""
    on_fatal: Callable[[BaseException], None]
    ports: Ports
    seam: Seam = field(default_factory=Seam)
    """Where checks and observers are plugged into all doors."""


def essentials_of(settings: Settings, ports: Ports, on_fatal: Callable[[BaseException], None]) -> Essentials:
    """Load who this node is and lock its data. Raises NotFound (not a node yet), Conflict (already running) and
    whatever is wrong with identity or data.
    """
    disk, clock = ports.disk, ports.clock
    rng, files, paths = SystemRng(), disk.files, paths_of(settings)
    identity = identities.load(paths.identity, clock=clock)
    require_not_removed(files, paths, identity)
    tell_recoveries(files, paths)
    ring = open_keyring(identity.sealing, files.read(paths.keyring))
    claim = claim_data(files, paths, cluster=identity.cluster_id, node=identity.node_id)
    starts = Starts(paths, files, rng)
    if claim.fresh:
        starts.forget(paths.data)
    try:
        epochs = Epochs(files, paths.recovery, clock)
        epochs.require_unfenced()
    except BaseException:
        claim.release()
        raise
    node = settings.node
    return Essentials(
        settings=settings,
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
        data_is_old=starts.is_old(paths.data),
        domain=Domain(region=node.region, zone=node.zone, rack=node.rack),
        started=clock.monotonic(),
        descriptors=shares(settings, resource.getrlimit(resource.RLIMIT_NOFILE)[0]),
        on_fatal=on_fatal,
        ports=ports,
    )
