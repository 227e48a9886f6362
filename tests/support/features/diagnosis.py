"""The facts that make each check of `dwctl doctor` fail."""

from dataclasses import replace
from typing import Any

from dwd.api.admin.snapshot import Certificate, GroupSnapshot, NodeSnapshot
from dwd.base.machine import Listener
from dwd.base.units import DAY_MS, GIB, MIB
from dwd.cluster.survival.core.verdict import Outcome
from dwd.features.alerting.doctor import Alerting
from dwd.features.backup.doctor import Backup
from dwd.features.diagnosis.core.check import advice
from dwd.features.diagnosis.core.facts import (
    Bucket,
    ClosedPort,
    Device,
    Facts,
    Job,
    MissedGoal,
    SingleLoss,
    Worker,
)
from dwd.features.diagnosis.core.machine import BulkFallback, Disk, Machine, Process
from dwd.features.sql.core.frames import Protection
from dwd.features.upgrade.doctor import Upgrade
from dwd.meta.copy_status import CopyStatus
from dwd.regions.failover.core.inventory import Finding
from tests.support.fakes.manual_clock import ManualClock

NOW = 1_000 * DAY_MS
HOUR = DAY_MS // 24
NAMES = ("n1", "n2", "n3", "n4", "n5")
LOG = Disk(path="/log", holds_log=True, name="nvme0n1", file_system="xfs", free=50 * GIB, total=100 * GIB)
DISK = replace(LOG, path="/a", holds_log=False, name="sda", rotational=True, scheduler="bfq", sync_seconds=0.02)
PROCESS = Process(descriptors_limit=65_536, descriptors_open=99, memory_limit=8 * GIB, resident=GIB, swapped=0, cores=4)
SOUND = Facts(
    now_ms=NOW,
    asked="n1",
    nodes=tuple(
        NodeSnapshot(name=n, zone="abcab"[i], address=f"10.0.0.{i}:7400", version="1") for i, n in enumerate(NAMES)
    ),
    groups=(GroupSnapshot(group=0, leader="n1", voters=NAMES),),
    objects=10,
    machines=tuple(
        Machine(
            node=name,
            process=replace(PROCESS, boot=name),
            descriptors_needed=8_000,
            disks=(LOG, DISK),
            settings={"raft.lease_reads": "false", "telemetry.log_level": "info"},
        )
        for name in NAMES
    ),
    devices=tuple(Device(id=f"d{name}", node=name, unscrubbed_days=7.5) for name in NAMES),
    scrub_period_days=7,
    buckets=(Bucket(name="photos", profile="rs-2-1", survives_devices=1),),
    of_features={"backups": (Backup(name="nightly"),)},
)


def sound(**changes: Any) -> Facts:
    added = {
        source: changes.pop(source)
        for source in (
            "alerts",
            "backups",
            "kept_versions",
            "upgrade",
            "metadata_copy",
            "readiness",
            "logins",
            "admin_policies",
            "trash_off",
        )
        if source in changes
    }
    return replace(SOUND, of_features={**SOUND.of_features, **added}, **changes)


def with_copy(lag_seconds: float, **fields: Any) -> Facts:
    clock = ManualClock()
    return sound(metadata_copy=CopyStatus(clock, clock.monotonic() - lag_seconds, **fields))


def second(part: str, of: Facts = SOUND, /, **changes: Any) -> Facts:
    """Changes what belongs to n2."""
    first, own, *others = getattr(of, part)
    return replace(of, **{part: (first, replace(own, **changes), *others)})


def without_bulk_socket(cause: str, **receiver: Any) -> Facts:
    """Three streams from n2 to n1 have fallen back."""
    facts = second("machines", bulk_fallbacks=(BulkFallback(peer="n1", cause=cause, streams=3),))
    return replace(facts, machines=(replace(facts.machines[0], **receiver), *facts.machines[1:]))


def grpc_limit(connections: int) -> Facts:
    return second("machines", grpc_connections_max=connections)


def process(**changes: Any) -> Facts:
    return second("machines", process=replace(PROCESS, **changes))


def disk(**changes: Any) -> Facts:
    return second("machines", disks=(LOG, replace(DISK, **changes)))


def grown(metadata_bytes: int, *, used_bytes: int = GIB, **changes: Any) -> Facts:
    """Has a million objects. Each device has space for ten times as much as GIB, and n2 has this much metadata."""
    devices = tuple(replace(one, path="/a", used_bytes=used_bytes, usable_bytes=10 * GIB) for one in SOUND.devices)
    return second("machines", sound(objects=1_000_000, devices=devices), metadata_bytes=metadata_bytes, **changes)


def with_ssd(**changes: Any) -> Facts:
    """The device of n2 is an SSD, and the others are hard disks."""
    devices = tuple(replace(one, path="/a", is_rotating=one.node != "n2") for one in SOUND.devices)
    facts = replace(disk(rotational=False, scheduler="none"), devices=devices)
    return second("devices", facts, **changes)


def sandbox(*missing: str) -> Facts:
    return second("machines", missing_sql_protections=missing)


def listener(**changes: Any) -> Facts:
    one = Listener(name="s3", address="0.0.0.0:443", loopback=False, encrypted=True)
    return second("machines", listeners=(replace(one, **changes),))


def voters(*names: str, leader: str = "n1") -> Facts:
    return sound(groups=(GroupSnapshot(group=7, leader=leader, voters=names),))


def zones(letters: str) -> Facts:
    return sound(nodes=tuple(replace(node, zone=zone) for node, zone in zip(SOUND.nodes, letters, strict=True)))


def certificate(kind: str, days_left: float, days: float = 90) -> Facts:
    ends = NOW + int(days_left * DAY_MS)
    return sound(certificates=(Certificate(kind=kind, name="x", begins_ms=ends - int(days * DAY_MS), ends_ms=ends),))


def job(age_ms: int, *, paused: bool = False, blocker: str = "") -> Facts:
    then = NOW - age_ms
    updated = then if paused else NOW
    return sound(
        jobs=(Job(id="j4", kind="scrub", paused=paused, blocker=blocker, created_ms=then, updated_ms=updated),)
    )


def on_loopback(facts: Facts) -> Facts:
    return replace(facts, machines=tuple(replace(one, loopback=True) for one in facts.machines))


DOWN = second("nodes", state="down", version="")
PORT = (ClosedPort(node="n2", listener="s3", address="10.0.0.1:7480", error="Connection refused"),)
SOON = {"begins_unix_ms": NOW - 80 * DAY_MS, "ends_unix_ms": NOW + 10 * DAY_MS}
NONE = (Bucket(name="logs", profile="none", survives_devices=0),)
GOAL = MissedGoal(bucket="photos", goal="zone", only_at_risk=False, reason="z1 holds most")
MISSING_KEY = Finding(
    check="named_keys",
    is_warning=True,
    source="eu",
    target="us",
    problem="no key",
    command="dwctl keyring create k",
    run_in="us",
)
LOSS = SingleLoss(level="node", domain="n2", outcome=Outcome.LOST, reason="group 1", command="dwctl what-if --node n2")
FIRING = [
    (
        "node-down",
        "advice",
        "the node is in maintenance",
        second("nodes", state="down", maintenance_until_unix_ms=NOW + HOUR),
    ),
    ("failed-over", "advice", "n2", second("nodes", failed_over=True)),
    ("unreadable-data", "critical", "too few fragments", sound(has_unreadable_blocks=True)),
    ("unknown-redundancy", "warning", "still being counted", sound(is_redundancy_unknown=True)),
    ("single-failure", "warning", "node n2: without it, group 1", sound(single_losses=(LOSS,))),
    (
        "single-failure",
        "advice",
        "zone z1: without it",
        sound(single_losses=(replace(LOSS, level="zone", domain="z1"),)),
    ),
    ("single-failure", "advice", "is unknown", sound(single_losses=(replace(LOSS, outcome=Outcome.UNKNOWN),))),
    ("survival-goal", "critical", "goal zone is not met: z1", sound(missed_goals=(GOAL,))),
    ("survival-goal", "warning", "at risk", sound(missed_goals=(replace(GOAL, only_at_risk=True),))),
    ("node-down", "warning", "n2: n1 gets no response from 10.0.0.1:7400", DOWN),
    ("broken-link", "warning", "n2: can reach n3 only through n1", second("machines", detours={"n3": "n1"})),
    (
        "wrong-mtu",
        "warning",
        "n2: only small packets complete the round trip to n3",
        second("machines", detours={"n3": ""}),
    ),
    ("unreachable-node", "critical", "n2: cannot reach n3", second("machines", unreached={"n3": "refused"})),
    ("unreachable-port", "warning", "10.0.0.1:7480: Connection refused", sound(closed_ports=PORT)),
    ("clock", "warning", "300 ms ahead of", second("nodes", clock_offset_seconds=0.3)),
    ("clock", "critical", "n2: the clock is 24 h behind", second("nodes", clock_offset_seconds=-86_400)),
    ("version-mix", "warning", "1 on n1, n3, n4, n5; 2 on n2", second("nodes", version="2")),
    (
        "version-mix",
        "advice",
        "2 on n2",
        sound(nodes=second("nodes", version="2").nodes, upgrade=Upgrade(summary="rolls")),
    ),
    ("upgrade-left", "warning", "it has stopped", sound(upgrade=Upgrade(summary="it has stopped", halted=True))),
    ("upgrade-left", "advice", "not finalised", sound(upgrade=Upgrade(summary="not finalised", unfinalized=True))),
    ("settings-differ", "warning", "true on n2", second("machines", settings={"raft.lease_reads": "true"})),
    ("settings-drift", "warning", "overrides s3.domain", second("machines", drift=("s3.domain",))),
    ("debug-log", "advice", "n2", second("machines", settings={"telemetry.log_level": "debug"})),
    ("no-leader", "critical", "5 of 5 voters are reachable", voters(*NAMES, leader="")),
    (
        "split-votes",
        "warning",
        "n1 votes in 1 group; n2 votes in 1 group",
        sound(
            nodes=SOUND.nodes[:2],
            groups=(
                GroupSnapshot(group=0, leader="n1", voters=("n1",)),
                GroupSnapshot(group=1, leader="n1", voters=("n2",)),
            ),
        ),
    ),
    ("few-voters", "warning", "group 7: only 2 voters", voters("n1", "n2")),
    ("few-voters", "advice", "only 1 node", replace(voters("n1"), nodes=SOUND.nodes[:1])),
    ("even-voters", "warning", ": 4 voters", replace(voters(*NAMES[:4]), nodes=zones("abcde").nodes)),
    ("one-zone", "warning", "zone a has 5 nodes", zones("aaaaa")),
    ("one-zone", "advice", "zone b has 2 nodes", zones("aaabb")),
    ("no-witness", "advice", "eu and us", sound(regions=("eu", "us"))),
    ("voters-in-one-zone", "warning", "2 of 3 voters are in zone a", voters("n1", "n2", "n4")),
    ("shared-machine", "warning", "n1, n2", process(boot="n1")),
    ("shared-machine", "advice", "n1, n2", on_loopback(process(boot="n1"))),
    (
        "descriptors",
        "warning",
        "1,024 file descriptors, but the settings require 8,000",
        process(descriptors_limit=1024),
    ),
    ("descriptors", "critical", "65,000 of 65,536", process(descriptors_open=65_000)),
    ("memory", "warning", "the limit is 256 MiB", process(memory_limit=256 * MIB, resident=100 * MIB)),
    ("memory", "warning", "needs 19.2 GiB", second("machines", device_processes=100)),
    ("memory", "critical", "using 1 GiB of 1 GiB", process(memory_limit=GIB)),
    ("swap", "warning", "200 MiB", process(swapped=200 * MIB)),
    ("processors", "warning", "50% of one core", process(cores=0.5)),
    ("processors", "warning", "8 gateway workers on 4 cores", second("machines", gateway_workers=8)),
    ("slow-sync", "warning", "fdatasync takes 80 ms in /a", disk(sync_seconds=0.08)),
    ("scheduler", "advice", "solid-state disk sda uses bfq", disk(rotational=False)),
    ("scheduler", "advice", "spinning disk sda uses none", disk(scheduler="none")),
    ("disk-full", "warning", "/a is 90% full, with 10 GiB free", disk(free=10 * GIB)),
    ("disk-full", "critical", "100% full", disk(free=0)),
    ("disk-full", "warning", "80% full", disk(holds_log=True, free=GIB // 5, total=GIB)),
    ("disk-full", "critical", "90% full", disk(holds_log=True, free=GIB // 10, total=GIB)),
    ("file-system", "critical", "/a is on tmpfs", disk(file_system="tmpfs")),
    ("file-system", "warning", "nfs4", disk(file_system="nfs4")),
    ("file-system", "advice", "overlay", on_loopback(disk(file_system="overlay"))),
    (
        "unidentified-disk",
        "advice",
        "no disk under /b",
        second("machines", disks=(DISK, replace(DISK, path="/b", name="overlay 0:45"))),
    ),
    ("shared-disk", "warning", "sda contains /a, /b", second("machines", disks=(DISK, replace(DISK, path="/b")))),
    ("bulk-fallback", "warning", "n1: no bulk socket for 3 streams from n2: its bulk", without_bulk_socket("port")),
    ("bulk-fallback", "warning", "[rpc] bulk has another value", without_bulk_socket("mode")),
    ("bulk-fallback", "warning", "cannot be reached directly", without_bulk_socket("route")),
    ("bulk-fallback", "warning", "n2: no bulk socket for 3 streams to n1", without_bulk_socket("own-limit")),
    ("bulk-fallback", "warning", "its limit of 1,536", without_bulk_socket("peer-limit", bulk_sockets_max=1_536)),
    ("bulk-fallback", "warning", "from n2: unheard-of", without_bulk_socket("unheard-of")),
    ("fast-path", "advice", "RWF_NOWAIT: unavailable on n2:/a, so reads", disk(fallbacks=("RWF_NOWAIT",))),
    ("fast-path", "advice", "ISA-L: unavailable on n2, so erasure", second("machines", fallbacks=("ISA-L",))),
    ("fast-path", "advice", "io_uring: unavailable on n2", second("machines", fallbacks=("io_uring",))),
    ("silent-device", "critical", "device dn2 is hung", second("devices", state="hung", errors=3)),
    (
        "silent-device",
        "warning",
        "slow or unresponsive, as seen from n1, n3",
        second("devices", avoided_by=("n1", "n3")),
    ),
    ("silent-device", "critical", "/a: no answer", disk(error="no answer")),
    ("device-errors", "warning", "3 errors", second("devices", errors=3)),
    ("scrub-late", "warning", "started 20 days ago", second("devices", unscrubbed_days=20)),
    (
        "metadata-forecast",
        "advice",
        "about 4,900,000 more like them; the devices would then still have 25.5 GiB",
        grown(10 * GIB),
    ),
    ("metadata-forecast", "advice", "would then still have 50 GiB free", grown(GIB, used_bytes=0)),
    ("metadata-forecast", "warning", "/log has 50 GiB of metadata for 1,000,000 objects", grown(50 * GIB)),
    ("mixed-disks", "warning", "4 hard disks (n1:/a, n3:/a, n4:/a and 1 more), and 1 SSD (n2:/a)", with_ssd()),
    ("no-redundancy", "warning", "bucket logs: profile none", sound(buckets=NONE)),
    ("no-redundancy", "warning", "needs 6", sound(buckets=(replace(SOUND.buckets[0], shortfall="needs 6 devices"),))),
    ("no-backup", "warning", "no backup policy", sound(backups=())),
    ("no-backup", "advice", "the buckets photos", sound(backups=(Backup(name="some", bucket="logs"),))),
    ("backup-lost", "critical", "policy p: gone", sound(backups=(Backup(name="p", target_damage="gone"),))),
    ("backup-late", "warning", "policy p: it failed", sound(backups=(Backup(name="p", alarms=("it failed",)),))),
    (
        "backup-requests",
        "advice",
        "up to 5,486,400 uploads",
        sound(backups=(Backup(name="p", interval_seconds=1, monthly_requests=5_486_400),)),
    ),
    (
        "kept-versions",
        "advice",
        "keeps old",
        sound(kept_versions=(advice("r", "it keeps old ones", "dwctl remote list"),)),
    ),
    ("backup-late", "advice", "only manually", sound(backups=(Backup(name="p", automatic=False),))),
    ("no-trash", "advice", "trash.period", sound(trash_off=True)),
    ("metadata-copy", "critical", "no writable device", with_copy(60)),
    ("metadata-copy", "critical", "behind; /d: full", with_copy(60, has_copy=True, errors=("/d: full",))),
    ("metadata-copy", "warning", "/d: full", with_copy(1, has_copy=True, errors=("/d: full",))),
    ("paused-worker", "critical", "n2", sound(workers=(Worker(node="n2", name="blocks.repair", paused=True),))),
    ("paused-worker", "warning", "n2", sound(workers=(Worker(node="n2", name="blocks.gc", paused=True, error="x"),))),
    ("vault", "critical", "sealed", sound(workers=(Worker(node="n2", name="keys.vault", error="sealed"),))),
    ("failing-worker", "warning", "blocks.gc: EIO", sound(workers=(Worker(node="n2", name="blocks.gc", error="EIO"),))),
    ("stuck-job", "warning", "paused for 2 h", job(2 * HOUR, paused=True)),
    ("stuck-job", "advice", "waiting for n3", job(2 * HOUR, blocker="n3")),
    ("layout-limit", "critical", "7 layouts are in use, from layout 3 on", sound(layouts_at_limit=(*range(3, 10),))),
    ("grpc-connections", "warning", "n2: the limit is 75 connections, but 5 nodes need 76", grpc_limit(75)),
    ("layout-not-applied", "warning", "staged 2 h", sound(staged_layout_ms=NOW - 2 * HOUR)),
    ("certificate", "warning", "authority x: the certificate expires in 10 days", certificate("authority", 10)),
    ("certificate", "critical", "node x: the certificate has expired", certificate("node", -30)),
    ("certificate", "warning", "operator x", certificate("operator", 1)),
    ("certificate", "warning", "s3 listener of n2", listener(**SOON)),
    ("policy-keys", "warning", "aws:sourcevpc", replace(SOUND, absent_keys={("policy", "p"): ["aws:sourcevpc"]})),
    ("minio-admin-actions", "advice", "only S3 rights", sound(admin_policies=["consoleAdmin"])),
    ("reused-login", "warning", "had the login ann", sound(logins={"ldap-1": "ann"})),
    ("plain-http", "warning", "0.0.0.0:443 does not use TLS", listener(encrypted=False)),
    (
        "sql-sandbox",
        "warning",
        "hides the daemon's files",
        sandbox(Protection.OWN_USER, Protection.EMPTY_ROOT, Protection.LANDLOCK),
    ),
    ("sql-sandbox", "warning", "can use the network", sandbox(Protection.NO_NETWORK, Protection.LANDLOCK)),
    ("sql-sandbox", "advice", "n2: SQL workers lack no-forks, so", sandbox(Protection.NO_FORKS)),
    ("sql-sandbox", "advice", "lack no-new-privileges", sandbox(Protection.NO_NEW_PRIVILEGES)),
    ("later-changes", "critical", "20 later changes", second("nodes", later_changes=20)),
    ("audit-gap", "critical", "has spooled 3 events", second("nodes", audit_waiting=3)),
    ("audit-gap", "warning", "n2: 1 audit event lost", second("nodes", audit_lost=1)),
    ("failover-not-ready", "warning", "region us: no key", sound(readiness=(MISSING_KEY,))),
    ("no-alert-channel", "warning", "no alert channel", sound(alerts=Alerting())),
    ("no-alert-channel", "advice", "no alert channel", sound(alerts=Alerting(), objects=0)),
    ("no-alert-channel", "warning", "of NodeDown", sound(alerts=Alerting(channels=1, unheard=("NodeDown",)))),
    ("undelivered-alerts", "warning", "2 dead letters", sound(alerts=Alerting(channels=1, dead_letters={"a": 2}))),
]
