"""Defines the files in a node's identity and data directories.

The control group, mentioned below, is the Raft group for cluster-wide state.

identity_dir/  identity.json, certificates, keys (dwd.net.pki.identity)
               keyring.sealed      the cluster keys, encrypted for this node
               bootstrap.sealed    the first node's pending bootstrap commands; deleted once proposed
               restore.sealed      the backup that a first node must still restore; deleted once the restore has begun
               tls-*.sealed        each listener's last usable certificate and key (dwd.net.http.reloading_tls)
               joining.json        a join in progress, so that a retry keeps the same identity
               devices.json        which device ids this node's directories have held
               peers.json          the other nodes' addresses, used until the control group is reachable; a node that
                                   lost its data needs them to report the loss
               addresses.json      the address that this node announces, and addresses of other nodes that the control
                                   group has not confirmed (dwd.net.discovery)
               removed.json        records that the cluster removed this node (dwd.node.membership.removal)
               recovered.json      what `dwd recover-identity` did (dwd.node.identity.recoveries)
               added-devices.json  the directories of `dwctl device add` (dwd.node.config.added_devices)
               last-settings.toml  the settings of the last start, for the metadata copy (dwd.node.metadata_copy)
               cluster-settings.json
                                   the cluster's values of node settings, for the next start (dwd.node.config.running)
               starts.json         the token expected in each directory's `started` file (dwd.node.data_dir.starts)
               machine             where the node last ran (dwd.node.data_dir.machine)
               slot/               which release this node runs under a supervisor (dwd.features.upgrade.slots.link)
data_dir/      node.json           the cluster and node that own this data, and the active cluster version
                                   (dwd.node.data_dir.data_marker)
               lock                flocked by the running daemon
               started             a token that changes at each start, so that an older copy of the directory is noticed
               downtimes.json      when the node seemed to be down before each start with disks missing; used to detect
                                   a rolled-back data_dir later (dwd.node.metadata_copy.downtimes)
               recovery.json       counts the cluster's recoveries from quorum loss (dwd.raft.quorum_loss.epochs)
               emergency-operators.json
                                   the operators that were issued here without a quorum, until it is back
                                   (dwd.api.admin.emergency_operators)
               set-aside/          the replicas that `dwd rejoin` took out of use (dwd.node.set_aside)
               outage.json         records a sent alert that the control group has no quorum (dwd.features.alerting)
               images/             working copies for trials (dwd.node.upgrade.images)
               ballast             space that is released when the disk is full (dwd.meta.disk.monitor)
               log/ groups/ snapshots/
               heal.sqlite         the log of this node's block repairs (dwd.node.blocks.healing)
               metrics.sqlite      the history of this node's metrics (dwd.features.metrics)
               last-scan.json      this node's last scan for vulnerabilities (dwd.features.vulnerabilities.watch)
               passes/             the progress of background scans (dwd.runtime.passes)
               slo/                SLO counts not yet sent to the control group (dwd.features.slo.spool)
               uptime.json         when this node served (dwd.features.slo.uptime_sampler)
               audit/              events that are not yet in the audit log (dwd.features.audit.recording.spool)
               scratch/            temporary files of backups, drills and migration rehearsals
               sql/                spill files of queries that exceed their memory (dwd.features.sql.engine)
"""

from pathlib import Path

from dwd.base.frozen import frozen

LAST_SETTINGS = "last-settings.toml"
ADDED_DEVICES = "added-devices.json"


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
    def pending_join_file(self) -> Path:
        return self.identity / "joining.json"

    @property
    def known_devices(self) -> Path:
        return self.identity / "devices.json"

    @property
    def added_devices(self) -> Path:
        return self.identity / ADDED_DEVICES

    @property
    def last_settings(self) -> Path:
        return self.identity / LAST_SETTINGS

    @property
    def cluster_settings(self) -> Path:
        return self.identity / "cluster-settings.json"

    @property
    def starts(self) -> Path:
        return self.identity / "starts.json"

    @property
    def slot(self) -> Path:
        return self.identity / "slot"

    @property
    def identity_recovery_file(self) -> Path:
        return self.identity / "recovered.json"

    @property
    def last_scan(self) -> Path:
        return self.data / "last-scan.json"

    @property
    def scan_progress_dir(self) -> Path:
        return self.data / "passes"

    @property
    def slo(self) -> Path:
        return self.data / "slo"

    @property
    def uptime(self) -> Path:
        return self.data / "uptime.json"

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
    def working_copies_dir(self) -> Path:
        return self.data / "images"

    @property
    def removal_marker(self) -> Path:
        return self.identity / "removed.json"

    @property
    def machine(self) -> Path:
        return self.identity / "machine"

    @property
    def superseded_marker(self) -> Path:
        return self.identity / "superseded"

    @property
    def data_marker(self) -> Path:
        return self.data / "node.json"

    @property
    def recovery(self) -> Path:
        return self.data / "recovery.json"

    @property
    def emergency_operators(self) -> Path:
        return self.data / "emergency-operators.json"

    @property
    def set_aside(self) -> Path:
        return self.data / "set-aside"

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
