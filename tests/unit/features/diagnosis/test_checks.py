"""Every check of the doctor fires on its fault, alone, and stays quiet on what only looks like it."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from dwd.base.machine import Listener
from dwd.base.units import DAY_MS, GIB, MIB
from dwd.features.alerting.doctor import Alerting
from dwd.features.backup.doctor import Backup
from dwd.features.diagnosis.core.doctor import FINDINGS_MAX
from dwd.features.diagnosis.core.facts import (
    Bucket,
    Certificate,
    ClosedPort,
    Device,
    Facts,
    Group,
    Job,
    MissedGoal,
    Node,
    Source,
    Worker,
)
from dwd.features.diagnosis.core.machine import Disk, Machine, Process
from dwd.features.diagnosis.points import DOCTOR_CHECKS
from dwd.features.sql.core.frames import Protection
from dwd.features.upgrade.doctor import Upgrade
from dwd.meta.copy_status import CopyStatus
from dwd.regions.failover.core.inventory import Finding
from tests.support.fakes.doctor import CHECKS, examine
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
    nodes=tuple(Node(name=n, zone="abcab"[i], address=f"10.0.0.{i}:7400", version="1") for i, n in enumerate(NAMES)),
    groups=(Group(group=0, voters=NAMES),),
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
        for source in ("alerts", "backups", "upgrade", "metadata_copy", "readiness")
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


def process(**changes: Any) -> Facts:
    return second("machines", process=replace(PROCESS, **changes))


def disk(**changes: Any) -> Facts:
    return second("machines", disks=(LOG, replace(DISK, **changes)))


def sandbox(*missing: str) -> Facts:
    return second("machines", missing_sql_protections=missing)


def listener(**changes: Any) -> Facts:
    one = Listener(name="s3", address="0.0.0.0:443", loopback=False, encrypted=True)
    return second("machines", listeners=(replace(one, **changes),))


def voters(*names: str, **changes: Any) -> Facts:
    return sound(groups=(Group(group=7, voters=names, **changes),))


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


DOWN = second("nodes", up=False, version="")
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
FIRING = [
    ("node-down", "advice", "the node is in maintenance", second("nodes", up=False, in_maintenance=True)),
    ("failed-over", "advice", "n2", second("nodes", failed_over=True)),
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
    ("debug-log", "advice", "n2", second("machines", settings={"telemetry.log_level": "debug"})),
    ("no-leader", "critical", "5 of 5 voters are reachable", voters(*NAMES, has_leader=False)),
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
    ("shared-disk", "warning", "sda contains /a, /b", second("machines", disks=(DISK, replace(DISK, path="/b")))),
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
    ("no-redundancy", "warning", "bucket logs: profile none", sound(buckets=NONE)),
    ("no-redundancy", "warning", "needs 6", sound(buckets=(replace(SOUND.buckets[0], shortfall="needs 6 devices"),))),
    ("no-backup", "warning", "no backup policy", sound(backups=())),
    ("no-backup", "advice", "the buckets photos", sound(backups=(Backup(name="some", bucket="logs"),))),
    ("backup-late", "warning", "policy p: it failed", sound(backups=(Backup(name="p", alarms=("it failed",)),))),
    ("backup-late", "advice", "only manually", sound(backups=(Backup(name="p", automatic=False),))),
    ("metadata-copy", "critical", "no writable device", with_copy(60)),
    ("metadata-copy", "critical", "behind; /d: full", with_copy(60, has_copy=True, errors=("/d: full",))),
    ("metadata-copy", "warning", "/d: full", with_copy(1, has_copy=True, errors=("/d: full",))),
    ("paused-worker", "critical", "n2", sound(workers=(Worker(node="n2", name="blocks.repair", paused=True),))),
    ("paused-worker", "warning", "n2", sound(workers=(Worker(node="n2", name="blocks.gc", paused=True, error="x"),))),
    ("vault", "critical", "sealed", sound(workers=(Worker(node="n2", name="keys.vault", error="sealed"),))),
    ("failing-worker", "warning", "blocks.gc: EIO", sound(workers=(Worker(node="n2", name="blocks.gc", error="EIO"),))),
    ("stuck-job", "warning", "paused for 2 h", job(2 * HOUR, paused=True)),
    ("stuck-job", "advice", "waiting for n3", job(2 * HOUR, blocker="n3")),
    ("layout-not-applied", "warning", "staged 2 h", sound(staged_layout_ms=NOW - 2 * HOUR)),
    ("certificate", "warning", "authority x: the certificate expires in 10 days", certificate("authority", 10)),
    ("certificate", "critical", "node x: the certificate has expired", certificate("node", -30)),
    ("certificate", "warning", "operator x", certificate("operator", 1)),
    ("certificate", "warning", "s3 listener of n2", listener(**SOON)),
    ("policy-keys", "warning", "aws:sourcevpc", replace(SOUND, absent_keys={("policy", "p"): ["aws:sourcevpc"]})),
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
    ("audit-gap", "critical", "has spooled 3 events", second("nodes", audit_waiting=3)),
    ("audit-gap", "warning", "n2: 1 audit event lost", second("nodes", audit_lost=1)),
    ("failover-not-ready", "warning", "region us: no key", sound(readiness=(MISSING_KEY,))),
    ("no-alert-channel", "warning", "no alert channel", sound(alerts=Alerting())),
    ("no-alert-channel", "advice", "no alert channel", sound(alerts=Alerting(), objects=0)),
    ("no-alert-channel", "warning", "of NodeDown", sound(alerts=Alerting(channels=1, unheard=("NodeDown",)))),
    ("undelivered-alerts", "warning", "2 dead letters", sound(alerts=Alerting(channels=1, dead_letters={"a": 2}))),
]
QUIET = [
    ("audit-gap", DOWN),
    ("failover-not-ready", sound(readiness=())),
    ("no-alert-channel", sound(alerts=Alerting(channels=1))),
    ("undelivered-alerts", sound(alerts=Alerting(channels=1))),
    ("failed-over", second("nodes", failed_over=True, in_maintenance=True)),
    ("failed-over", second("nodes", failed_over=True, up=False)),
    ("survival-goal", sound(buckets=NONE)),
    ("broken-link", SOUND),
    ("wrong-mtu", SOUND),
    ("node-down", second("machines", unreached={"n3": "refused"})),
    ("unreachable-node", replace(DOWN, machines=(replace(SOUND.machines[0], unreached={"n2": "refused"}),))),
    ("unreachable-port", replace(DOWN, closed_ports=PORT)),
    ("clock", second("nodes", clock_offset_seconds=-0.2)),
    ("version-mix", DOWN),
    ("upgrade-left", sound(upgrade=Upgrade(summary="rolls"))),
    ("settings-differ", second("machines", settings={"telemetry.log_level": "error"})),
    ("debug-log", second("machines", settings={"telemetry.log_level": "error"})),
    ("no-leader", DOWN),
    ("few-voters", voters("n1", "n2", "n3")),
    ("even-voters", voters("n1", "n2")),
    ("one-zone", sound(nodes=SOUND.nodes[:1])),
    ("voters-in-one-zone", zones("aaabb")),
    ("no-witness", sound(regions=("eu", "us", "ap"))),
    ("shared-machine", sound(machines=tuple(replace(one, process=PROCESS) for one in SOUND.machines))),
    ("descriptors", process(descriptors_limit=8_000)),
    ("memory", process(memory_limit=512 * MIB, resident=100 * MIB)),
    ("swap", process(swapped=MIB)),
    ("processors", second("machines", gateway_workers=4)),
    ("slow-sync", disk(sync_seconds=0.05)),
    ("scheduler", disk(name="vda", scheduler="none")),
    ("disk-full", disk(free=0, total=0)),
    ("disk-full", disk(free=GIB // 5, total=GIB)),
    ("disk-full", disk(holds_log=True, free=GIB // 4, total=GIB)),
    ("file-system", disk(file_system="zfs")),
    ("shared-disk", disk(name=LOG.name)),
    ("fast-path", disk(fallbacks=("reflink",))),
    ("silent-device", second("devices", state="rebuilding")),
    ("device-errors", second("devices", state="failed", errors=3)),
    ("scrub-late", second("devices", unscrubbed_days=13)),
    ("no-redundancy", sound(buckets=NONE, devices=SOUND.devices[:1])),
    ("no-backup", sound(backups=(), objects=0)),
    ("no-backup", sound(backups=(), missing={"backups": "no leader"})),
    ("no-backup", sound(backups=(Backup(name="p", bucket="photos"),))),
    ("backup-late", sound(backups=())),
    ("metadata-copy", with_copy(1, has_copy=True)),
    ("paused-worker", sound(workers=(Worker(node="n2", name="blocks.repair"),))),
    ("vault", sound(workers=(Worker(node="n2", name="keys.vault"),))),
    ("failing-worker", sound(workers=(Worker(node="n2", name="blocks.repair"),))),
    ("stuck-job", job(9 * HOUR)),
    ("stuck-job", job(HOUR // 2, paused=True, blocker="n3")),
    ("layout-not-applied", sound(staged_layout_ms=NOW - 1_000)),
    ("certificate", certificate("node", 1, days=2)),
    ("certificate", certificate("operator", -60)),
    ("policy-keys", SOUND),
    ("plain-http", listener(encrypted=False, loopback=True)),
    ("sql-sandbox", sandbox("own-user", "empty-root", "no-network")),  # as under dwd.service
    ("sql-sandbox", sandbox("landlock", "low-priority")),
]


def states(facts: Facts) -> dict[str, str]:
    return {result.check.name: result.state for result in examine(facts) if result.state != "passed"}


def test_every_check_passes_when_the_set_up_is_sound() -> None:
    assert states(SOUND) == {}


def test_every_check_has_a_case_that_fires_and_one_that_does_not() -> None:
    names = sorted(check.name for check in CHECKS)
    assert sorted({case[0] for case in FIRING}) == names == sorted({case[0] for case in QUIET})


@pytest.mark.parametrize(("name", "severity", "told", "facts"), FIRING, ids=[case[0] for case in FIRING])
def test_one_check_fires_when_its_fault_is_there(name: str, severity: str, told: str, facts: Facts) -> None:
    assert states(facts) == {name: severity}
    (finding,) = examine(facts)[0].findings
    assert told in f"{finding.subject}: {finding.evidence}"


@pytest.mark.parametrize(("name", "facts"), QUIET, ids=[case[0] for case in QUIET])
def test_check_is_quiet_when_its_fault_only_seems_to_be_there(name: str, facts: Facts) -> None:
    assert states(facts).get(name, "incomplete") == "incomplete"


def test_check_does_not_pass_when_its_facts_are_missing() -> None:
    assert states(sound(missing={Source.WORKERS: "n2"})) == dict.fromkeys(
        ("paused-worker", "failing-worker", "vault"), "incomplete"
    )


def test_recovery_is_advised_only_when_the_quorum_is_gone() -> None:
    leaderless = replace(voters("n1", "n2", "n3", has_leader=False), nodes=DOWN.nodes)
    lost = replace(leaderless, groups=(Group(group=7, voters=("n1", "n2", "gone"), has_leader=False),))
    assert examine(leaderless)[0].findings[0].command == "dwctl raft status"
    assert examine(lost)[0].findings[0].command.startswith("dwctl cluster recover plan")


def test_gravest_findings_are_kept_when_there_are_too_many() -> None:
    workers = [Worker(node=f"n{n}", name="blocks.gc", paused=True) for n in range(FINDINGS_MAX + 1)]
    first = examine(sound(workers=(*workers, Worker(node="n9", name="blocks.repair", paused=True))))[0]
    assert (first.state, len(first.findings), first.more) == ("critical", FINDINGS_MAX, 2)


def test_disk_is_named_once_when_log_and_device_share_it() -> None:
    full = replace(DISK, free=0)
    assert len(examine(second("machines", disks=(replace(full, path="/log", holds_log=True), full)))[0].findings) == 1


def test_checks_of_features_are_listed_where_they_ask_to_be() -> None:
    names = [check.name for check in CHECKS]
    for feature in DOCTOR_CHECKS.all():
        at = names.index(feature.after) + 1 if feature.after else len(names) - len(feature.checks)
        assert tuple(CHECKS[at : at + len(feature.checks)]) == feature.checks
