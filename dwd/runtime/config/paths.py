"""Defines the files in a node's identity and data directories.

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
               removed.json        the cluster removed this node (dwd.node.membership.removal)
               recovered.json      what `dwd recover-identity` did (dwd.node.identity.recoveries)
               starts.json         which copy of each directory is the newest (dwd.node.data_dir.starts)
               slot/               which release this node runs under a supervisor (dwd.features.upgrade.slots.link)
data_dir/      node.json           whose data this is, and its active version (dwd.node.data_dir.data_marker)
               lock                flocked by the running daemon
               started             the token of the last start
               downtimes.json      starts without the metadata copy (dwd.node.metadata_copy.downtimes)
               recovery.json       which recovery epoch the data is of (dwd.raft.quorum_loss.epochs)
               outage.json         this node has sent the alert that control has no quorum (dwd.features.alerting)
               migrations/         the offline migrations that were applied here (dwd.features.upgrade.offline.history)
               images/             what a trial or a dry run works on (dwd.features.upgrade.offline.images)
               ballast             space that is released when the disk is full (dwd.meta.disk.ballast)
               log/ groups/ snapshots/
               metrics.sqlite      the history of this node's metrics (dwd.features.metrics)
               last-scan.json      this node's last scan for vulnerabilities (dwd.features.vulnerabilities.watch)
               passes/             how far the background passes over stored data are (dwd.runtime.passes)
               slo/                counts of SLOs that control does not have yet (dwd.features.slo.spool)
               audit/              acts that the audit trail does not have yet (dwd.features.audit.recording.spool)
               scratch/            what backups, drills and rehearsals of migrations need for a while
               sql/                what queries put aside when their memory is full (dwd.features.sql.engine)
"""

from __future__ import annotations

from pathlib import Path

from dwd.base.frozen import frozen


@frozen
class Paths:
    """Derives a node's file paths from its two configured directories."""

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
    def passes(self) -> Path:
        return self.data / "passes"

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
    def ballast(self) -> Path:
        return self.data / "ballast"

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
