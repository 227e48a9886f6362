"""Where a node keeps things below its two directories, and the claim that keeps a second daemon out.

identity_dir/  identity.json, certificates, keys (dwd.net.pki.identity)
               keyring.sealed      the cluster keys, sealed to this node
               bootstrap.sealed    what a first node must still propose; gone once it has
               restore.sealed      the backup that a first node must still restore; gone once that job has begun
               joining.json        a join under way: kept so that repeating it is the same node
               devices.json        which device ids this node's directories have held
               peers.json          addresses of the other nodes, for the time before control is there: a node whose
                                   data is gone must still be able to say so
               addresses.json      what this node told of its address, and what others told that control does not
                                   confirm (dwd.net.discovery)
               removed.json        the cluster removed this node (dwd.node.removal)
               recovered.json      what `dwd recover-identity` did (dwd.node.recoveries)
               starts.json         which copy of each directory is the newest (dwd.node.starts)
               slot/               which release this node runs under a supervisor (dwd.features.upgrade.slots.link)
data_dir/      node.json           whose data this is, and its active version (dwd.node.data_marker)
               lock                flocked by the running daemon
               started             the token of the last start
               recovery.json       which recovery epoch the data is of (dwd.raft.quorum_loss.epochs)
               outage.json         this node has sent the alert that control has no quorum (dwd.features.alerting)
               migrations/         the offline migrations that were applied here (dwd.features.upgrade.offline.history)
               images/             what a trial or a dry run works on (dwd.features.upgrade.offline.images)
               log/ groups/ snapshots/
               metrics.sqlite      the history of this node's metrics (dwd.features.metrics)
               last-scan.json      this node's last scan for vulnerabilities (dwd.features.vulnerabilities.watch)
               slo/                counts of SLOs that control does not have yet (dwd.features.slo.spool)
               audit/              acts that the audit trail does not have yet (dwd.features.audit.recording.spool)
               scratch/            what backups, drills and rehearsals of migrations need for a while
               sql/                what queries put aside when their memory is full (dwd.features.sql.engine)
"""

from __future__ import annotations

import fcntl
import json
import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from dwd.base.errors import Conflict, DwError, StorageFailed, VersionRefused
from dwd.base.ids import ClusterId, NodeId, hex_id, parse_hex_id
from dwd.base.releases import SERIES, require_not_later
from dwd.node.config.settings import Settings
from dwd.node.data_marker import read_marker, write_marker
from dwd.runtime.files import Files


@dataclass(frozen=True, slots=True, kw_only=True)
class Paths:
    """All of them, derived from the settings."""

    identity: Path
    data: Path

    @property
    def keyring(self) -> Path:
        return self.identity / "keyring.sealed"

    @property
    def bootstrap(self) -> Path:
        return self.identity / "bootstrap.sealed"

    @property
    def restore_order(self) -> Path:
        return self.identity / "restore.sealed"

    @property
    def joining(self) -> Path:
        return self.identity / "joining.json"

    @property
    def known_devices(self) -> Path:
        return self.identity / "devices.json"

    @property
    def starts(self) -> Path:
        return self.identity / "starts.json"

    @property
    def slot(self) -> Path:
        return self.identity / "slot"

    @property
    def recovered(self) -> Path:
        return self.identity / "recovered.json"

    @property
    def last_scan(self) -> Path:
        return self.data / "last-scan.json"

    @property
    def slo(self) -> Path:
        return self.data / "slo"

    @property
    def audit(self) -> Path:
        return self.data / "audit"

    @property
    def scratch(self) -> Path:
        return self.data / "scratch"

    @property
    def sql(self) -> Path:
        return self.data / "sql"

    @property
    def migrations(self) -> Path:
        return self.data / "migrations"

    @property
    def images(self) -> Path:
        return self.data / "images"

    @property
    def removed(self) -> Path:
        return self.identity / "removed.json"

    @property
    def owner(self) -> Path:
        return self.data / "node.json"

    @property
    def recovery(self) -> Path:
        return self.data / "recovery.json"

    @property
    def lock(self) -> Path:
        return self.data / "lock"

    @property
    def peers(self) -> Path:
        return self.identity / "peers.json"

    @property
    def addresses(self) -> Path:
        return self.identity / "addresses.json"

    @property
    def heal_ledger(self) -> Path:
        return self.data / "heal.sqlite"

    @property
    def metric_history(self) -> Path:
        return self.data / "metrics.sqlite"

    @property
    def outage(self) -> Path:
        return self.data / "outage.json"

    @property
    def log(self) -> Path:
        return self.data / "log"

    @property
    def groups(self) -> Path:
        return self.data / "groups"

    @property
    def snapshots(self) -> Path:
        return self.data / "snapshots"


def paths_of(settings: Settings) -> Paths:
    return Paths(identity=settings.node.identity_dir, data=settings.node.data_dir)


class DataClaim:
    """Holds the data directory for one daemon until `release`. `fresh`: it was empty and is now marked this node's."""

    def __init__(self, descriptor: int, *, fresh: bool) -> None:
        self._descriptor = descriptor
        self.fresh = fresh

    def release(self) -> None:
        os.close(self._descriptor)


def claim_data(files: Files, paths: Paths, *, cluster: ClusterId, node: NodeId) -> DataClaim:
    """Lock the data directory and check whose it is, marking an empty one as this node's.

    Raises Conflict (a second daemon), VersionRefused (another's data, or data of a later series),
    StorageFailed (not there, not writable, or not empty and not ours).
    """
    files.make_directory(paths.data)
    try:
        descriptor = os.open(paths.lock, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except OSError as error:
        raise StorageFailed("node.data_unusable", f"cannot open {paths.lock}: {error.strerror}") from error
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        os.close(descriptor)
        raise Conflict(
            "node.already_running",
            f"another dwd uses {paths.data}",
            hint="one daemon a data directory: stop the other, or give this one its own node.data_dir",
        ) from error
    try:
        fresh = not check_owner(files, paths, cluster=cluster, node=node)
        if fresh:
            write_marker(files, paths.owner, cluster=cluster, node=hex_id(node), version=SERIES[0].version)
    except BaseException:
        os.close(descriptor)
        raise
    return DataClaim(descriptor, fresh=fresh)


def check_owner(files: Files, paths: Paths, *, cluster: ClusterId, node: NodeId) -> bool:
    """Whether the data directory is marked as this node's; False when nobody's data are there. Changes nothing.

    Raises VersionRefused (another's data, or that of a later series), StorageFailed (strange files), Corrupt.
    """
    if not files.exists(paths.owner):
        strangers = sorted(set(files.list(paths.data)) - {paths.lock.name, "devices"})
        if strangers:
            raise StorageFailed(
                "node.data_unknown",
                f"{paths.data} holds {', '.join(strangers[:5])} but no {paths.owner.name}",
                hint="point node.data_dir at an empty directory, or at this node's data",
            )
        return False
    found = read_marker(files, paths.owner)
    if found.cluster != cluster or found.node != hex_id(node):
        raise VersionRefused(
            "node.wrong_data",
            f"{paths.data} belongs to node {found.node} of cluster {found.cluster}, "
            f"the identity here is node {hex_id(node)} of cluster {cluster}",
            hint="point node.data_dir and node.identity_dir at the same node",
        )
    require_not_later(found.version, f"the data in {paths.data}", series=found.series)
    return True


def load_peers(files: Files, paths: Paths) -> dict[NodeId, str]:
    """Read what peers.json says; nothing when there is none. It is a cache: a damaged one is as good as none."""
    if not files.exists(paths.peers):
        return {}
    try:
        document = json.loads(files.read(paths.peers))
        return {NodeId(parse_hex_id(node)): str(address) for node, address in document.items()}
    except (ValueError, AttributeError, DwError):
        return {}


def save_peers(files: Files, paths: Paths, addresses: Mapping[NodeId, str]) -> None:
    files.make_directory(paths.identity)
    content = {hex_id(node): address for node, address in sorted(addresses.items())}
    files.write_durably(paths.peers, json.dumps(content, indent=2).encode() + b"\n")
