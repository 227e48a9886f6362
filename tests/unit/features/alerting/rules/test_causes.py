"""The rules that need days, or parts that a daemon cannot be told to break. Each is fired and resolved by its source.

The rules are as shipped: their waits pass on a manual clock. All others are in tests/integration/test_alert_rules.py.
"""

import threading
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from dwd.api.s3 import telemetry as gateway
from dwd.base.errors import StorageFailed
from dwd.base.formats.compliance import CheckId
from dwd.base.ids import NodeId
from dwd.base.units import GIB
from dwd.base.work import run_to_completion
from dwd.blocks.devices import device as devices
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.service import LocalFragments
from dwd.blocks.devices.telemetry import watch_space
from dwd.features.alerting.rules.signals import DAY, HOUR, MINUTE, WEEK
from dwd.features.alerting.signals import watch
from dwd.features.backup.capture.status import LOST, BackupWatch
from dwd.features.backup.catalogue.entries import Repo, repos
from dwd.features.backup.core.timetable import Timetable
from dwd.features.backup.maintenance.watch import VerifyWatch
from dwd.features.backup.schedules import set_schedule
from dwd.features.compliance.startup import COMPLIANCE, export_gauges
from dwd.features.drills.core.spec import KIND
from dwd.features.drills.watch import SCHEDULES, DrillWatch
from dwd.features.intrusion.core.detections import Detection
from dwd.features.intrusion.core.detectors import Action, Detector
from dwd.features.intrusion.core.lockouts import Subject
from dwd.features.intrusion.detection_log import DetectionLog
from dwd.features.ldap import sync as ldap_sync
from dwd.features.ldap.guessing import GuessLimiter
from dwd.features.sql.core import findings as sql_findings
from dwd.features.upgrade.core.values import UPGRADES, Phase, Upgrade, UpgradeSpec
from dwd.features.upgrade.progress import collect_upgrade_gauges
from dwd.features.vulnerabilities.local_scan import LocalScan
from dwd.meta.core.control.commands import AddOperator, RevokeOperator, UpdateNode
from dwd.meta.core.control.rows import Role
from dwd.meta.core.versions import NEWEST
from dwd.meta.records import Records, zero_padded_name
from dwd.net.discovery.table import TwinSightings
from dwd.net.pki.authority import AUTHORITY_DAYS, create_authority
from dwd.net.rpc.routes.table import Route
from dwd.node import network
from dwd.node.blocks.devices import DeviceDir, DeviceSet
from dwd.node.blocks.reports import NodeBlockReports
from dwd.node.membership.directory import Membership
from dwd.node.metadata_copy import late_mirror
from dwd.raft import telemetry as raft
from dwd.runtime.clock import SystemRng
from dwd.runtime.os_files import OsFiles
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Progress
from dwd.runtime.workers import WorkerRunner
from tests.support.blocks.faulty_device import rig
from tests.support.fakes import sql_service
from tests.support.fakes.advisory_sources import osv
from tests.support.fakes.alert_bench import Bench
from tests.support.fakes.features import FakeContext
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.memory_audit_log import MemoryAuditLog
from tests.support.fakes.meta_nodes import CLOCK, CLUSTER, add_node, running, soon
from tests.support.fakes.object_node import object_node
from tests.support.fakes.proofs import proves
from tests.support.fakes.raft_cluster import GROUP, TestCluster
from tests.support.fakes.waiting import until
from tests.support.features.alerts import alerts
from tests.support.features.compliance import BROKEN, Told
from tests.support.features.drills import Stage, stage  # noqa: F401 - a fixture
from tests.support.node.certificates import World, world  # noqa: F401 - a fixture
from tests.unit.features.backup.maintenance.conftest import Keep, keep  # noqa: F401 - a fixture
from tests.unit.features.compliance.enforcement.conftest import Clinic, clinic, spec  # noqa: F401 - a fixture
from tests.unit.features.vulnerabilities.rig import Rig

__all__ = ["alerts"]  # a fixture


@proves("VersionMix")
async def test_versions_are_mixed_until_the_last_node_is_upgraded(alerts: Bench, tmp_path: Path) -> None:
    async with running(tmp_path, 1) as nodes:
        meta = nodes[NodeId(1)].client

        async def upgrade(number: int) -> None:
            was = add_node(number)
            now = UpdateNode(node=was.node, addresses=was.addresses, domain=was.domain, version_newest=NEWEST)
            await meta.control(now, deadline=soon())

        await meta.control(add_node(2), deadline=soon())
        alerts.report(lambda: watch.member_gauges(meta.view.topology(), CLOCK.unix_ms()))
        await alerts.is_quiet("VersionMix")
        await upgrade(1)
        await alerts.fires("VersionMix")
        await upgrade(2)
        await alerts.resolves("VersionMix")


@proves("UpgradeStopped", "UpgradeNotFinalized")
async def test_an_upgrade_alerts_when_it_is_left_halfway_or_unfinalised(alerts: Bench, tmp_path: Path) -> None:
    async with object_node(tmp_path) as store:
        meta = store.meta

        async def enter(phase: Phase, days_ago: int = 0) -> None:
            since = CLOCK.unix_ms() - days_ago * DAY * 1000
            upgrade = Upgrade(
                number=1, order=UpgradeSpec(target="2.0.0"), source="1.5.0", phase=phase, phase_unix_ms=since
            )
            await Records(UPGRADES, Upgrade, meta=meta, clock=CLOCK).put(zero_padded_name(1), upgrade)

        alerts.report(lambda: collect_upgrade_gauges(FakeContext(meta=meta, clock=CLOCK)))
        await enter(Phase.STOPPED)
        await alerts.fires("UpgradeStopped")
        await enter(Phase.UPGRADED, days_ago=6)
        await alerts.resolves("UpgradeStopped")
        await alerts.is_quiet("UpgradeNotFinalized")
        await enter(Phase.UPGRADED, days_ago=8)
        await alerts.fires("UpgradeNotFinalized")
        await enter(Phase.FINALIZED)
        await alerts.resolves("UpgradeNotFinalized")


@proves("AttackSeen", "DataUnderAttack")
async def test_findings_alert_for_a_quarter_of_an_hour_and_notes_do_not(alerts: Bench) -> None:
    findings = DetectionLog(MemoryAuditLog(), MemoryAuditLog())

    def find(detector: Detector, answer: Action) -> None:
        findings.count(Detection(detector=detector, subject=Subject(), text="", answer=answer))

    for rule, detector in (("AttackSeen", Detector.SPRAYING), ("DataUnderAttack", Detector.RANSOMWARE)):
        await alerts.record(MINUTE, 1, partial(find, detector, Action.NOTE))
        await alerts.is_quiet("AttackSeen", "DataUnderAttack")
        await alerts.record(MINUTE, 1, partial(find, detector, Action.LOCK))
        assert (await alerts.fires(rule)).labels == (("detector", detector),)
        await alerts.resolves(rule, lambda: None, more_seconds=15 * MINUTE)


@proves("LdapPasswordGuessing", "LdapSyncFailing")
async def test_guessed_passwords_and_a_failing_directory_alert(alerts: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    limiter, failures = GuessLimiter(CLOCK), list[str]()

    def guess(count: int) -> None:
        for name in map(str, range(count)):
            limiter.record_failure(name, name)

    monkeypatch.setattr(ldap_sync, "LdapStore", lambda _: Mock(find_failure=lambda: next(iter(failures), None)))
    with ExitStack() as stack:
        ldap_sync.SyncWorker(Mock(stack=stack))
        await alerts.record(MINUTE, 1, partial(guess, 5))
        await alerts.is_quiet("LdapPasswordGuessing", "LdapSyncFailing")
        await alerts.record(MINUTE, 1, partial(guess, 150))
        await alerts.fires("LdapPasswordGuessing")
        await alerts.resolves("LdapPasswordGuessing", lambda: None, more_seconds=15 * MINUTE)
        failures.append("no server answers")
        await alerts.fires("LdapSyncFailing")
        await alerts.resolves("LdapSyncFailing", failures.clear)


@proves("SqlInjectionSeen")
async def test_suspicious_query_alerts_for_a_quarter_of_an_hour(alerts: Bench) -> None:
    node = sql_service.Node(CLOCK)
    found = (sql_findings.InjectionFinding(technique=sql_findings.Technique.UNION),)
    await alerts.record(MINUTE, 1, lambda: None)
    await alerts.is_quiet("SqlInjectionSeen")
    await alerts.record(MINUTE, 1, partial(node.reporter.report, node.requester().request, found, refused=True))
    assert (await alerts.fires("SqlInjectionSeen")).labels == (("technique", "union"),)
    await alerts.resolves("SqlInjectionSeen", lambda: None, more_seconds=15 * MINUTE)


@proves("GroupsWithoutLeader", "ReplicaBroken")
async def test_replica_stays_leaderless_and_quarantined_until_the_others_return(alerts: Bench, tmp_path: Path) -> None:
    async with TestCluster(tmp_path, 3) as cluster:
        await cluster.put("a", "1")
        left = (await cluster.followers())[0]
        others = [one for one in cluster.nodes if one is not left]
        await until(lambda: left.value("a") == "1")
        for other in others:
            await other.crash()
        await until(lambda: not left.host.leader_node(GROUP))
        seen = list(run_to_completion(watch.group_gauges(left.host, (), 0)))
        alerts.report(lambda: iter(seen))
        await alerts.fires("GroupsWithoutLeader")
        await alerts.is_quiet("ReplicaBroken")
        await left.host.quarantine(GROUP, "a row is not what was written")
        seen[:] = run_to_completion(watch.group_gauges(left.host, (), 0))
        await alerts.fires("ReplicaBroken")
        for other in others:
            await other.restart()
        await until(lambda: left.host.serves(GROUP) and left.host.leader_node(GROUP))
        seen[:] = run_to_completion(watch.group_gauges(left.host, (), 0))
        await alerts.resolves("ReplicaBroken")
        await alerts.resolves("GroupsWithoutLeader")


class Ailing:
    """A worker whose disk fails until it is mended."""

    name, idle_seconds, mended = "blocks.gc", 60.0, False

    async def work(self) -> Progress:
        if not self.mended:
            raise StorageFailed("test.disk", "the disk fails")
        return Progress.IDLE


@proves("WorkerFailing")
async def test_worker_alarms_while_it_fails_each_time(alerts: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.runtime.workers.BACKOFF_SECONDS_MAX", 0.01)
    async with Tasks("workers", lambda *_: None) as tasks:
        workers, ailing = WorkerRunner(tasks, CLOCK, SystemRng()), Ailing()
        workers.add(ailing)
        await until(lambda: workers.snapshot()[0].failures_in_row >= 5)
        alerts.report(lambda: watch.worker_gauges(workers.snapshot(), set()))
        assert (await alerts.fires("WorkerFailing")).labels == (("node", "n1"), ("worker", "blocks.gc"))
        ailing.mended = True
        await until(lambda: not workers.snapshot()[0].failures_in_row)
        await alerts.resolves("WorkerFailing")


def reports_of(device: Device, clock: Any) -> NodeBlockReports:
    """What a node with this one device tells of it."""
    local = LocalFragments(clock)
    local.add(device)
    slot = DeviceDir(path=device.path, id=device.id, device=device, capacity_bytes=GIB, share=1.0, zone="", rack="")
    own = DeviceSet([slot])
    unused: Any = None
    return NodeBlockReports(
        devices=own, local=local, walker=unused, catalogue=unused, meta=unused, topology=unused, clock=clock
    )


@proves("DeviceReadOnly", "DeviceHung")
async def test_device_alarms_while_it_hangs_and_while_it_is_read_only(
    alerts: Bench, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with rig(tmp_path) as (made, device):
        reports, seen, answers = reports_of(device, made.clock), [], threading.Event()

        async def snapshot(*, patience: float = 60) -> None:
            monkeypatch.setattr(devices, "STATS_SECONDS", patience)
            seen[:] = await reports.devices(recount=False)

        await snapshot()
        alerts.report(lambda: watch.device_gauges(seen))
        await alerts.is_quiet("DeviceHung", "DeviceReadOnly")
        with monkeypatch.context() as disk:
            disk.setattr(made.files.inner, "is_read_only", lambda _: not answers.wait())
            await snapshot(patience=0.01)
            answers.set()
        await alerts.fires("DeviceHung")
        made.files.read_only = True
        await snapshot()
        await alerts.resolves("DeviceHung")
        await alerts.fires("DeviceReadOnly")
        made.files.read_only = False
        await device.reopen()
        await snapshot()
        await alerts.resolves("DeviceReadOnly")


@pytest.mark.slow
@proves("DeviceFullSoon")
async def test_day_is_named_while_a_device_fills_at_a_steady_pace(
    alerts: Bench, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with rig(tmp_path) as (made, device):
        watch_space(lambda: {device.id: device.space})
        free = 700 * GIB
        monkeypatch.setattr(made.files.inner, "free_bytes", lambda _: (free, 1_000 * GIB))
        for _ in range(30):
            free -= 4 * GIB
            await device.check()
            await alerts.record(HOUR, 1, lambda: None)
        alert = await alerts.fires("DeviceFullSoon", lambda: None)
        assert "Expected to be full on 2023-11-22, in 6 days." in alert.explanation
        free = 900 * GIB
        await device.check()
        await alerts.resolves("DeviceFullSoon", lambda: None, more_seconds=3 * HOUR)


def serve(requests: int) -> None:
    record = gateway.AccessRecord(request_id="r", method="GET", operation="GetObject", status=200)
    for _ in range(requests):
        gateway.record_request(record, 0.001, CLOCK, log=False)


@pytest.mark.campaign
@proves("TrafficUnusual")
async def test_traffic_is_unusual_while_a_client_runs_wild_after_four_quiet_weeks(alerts: Bench) -> None:
    await alerts.record(HOUR, 4 * WEEK // HOUR, lambda: serve(36))
    await alerts.is_quiet("TrafficUnusual")
    await alerts.record(MINUTE, 60, lambda: serve(1_200))
    alert = await alerts.fires("TrafficUnusual", lambda: serve(400))
    assert alert.explanation.startswith("Expected at this time: 0/s. Observed: "), alert.explanation
    await alerts.resolves("TrafficUnusual", lambda: serve(1), more_seconds=HOUR)


@pytest.mark.campaign
@proves("CommitsUnusuallySlow")
async def test_commits_are_unusual_while_they_take_ten_times_as_long_as_on_other_days(alerts: Bench) -> None:
    await alerts.record(15 * MINUTE, 4 * DAY // (15 * MINUTE), lambda: raft.COMMIT_SECONDS.record(0.01))
    await alerts.is_quiet("CommitsUnusuallySlow")
    alert = await alerts.fires("CommitsUnusuallySlow", lambda: raft.COMMIT_SECONDS.record(0.1))
    assert alert.explanation.startswith("Expected at this time: 10 ms. Observed: "), alert.explanation
    await alerts.resolves("CommitsUnusuallySlow", lambda: raft.COMMIT_SECONDS.record(0.01), more_seconds=15 * MINUTE)


@proves("CertificateEnding", "CertificateAboutToEnd")
async def test_certificate_alarms_ever_louder_until_it_is_renewed(alerts: Bench, world: World) -> None:  # noqa: F811
    alerts.report(lambda: watch.of_certificate(world.own.get_status().life, world.clock.unix_ms()))
    world.clock.advance(68 * DAY)
    await alerts.is_quiet("CertificateEnding")
    world.clock.advance(2 * DAY)
    assert (await alerts.fires("CertificateEnding")).explanation == "Expires in 20 days; the limit is 21 days."
    await alerts.is_quiet("CertificateAboutToEnd")
    world.clock.advance(14 * DAY)
    await alerts.fires("CertificateAboutToEnd")
    await world.worker().work()
    await alerts.resolves("CertificateAboutToEnd")
    await alerts.resolves("CertificateEnding")


@proves("AuthorityEnding")
async def test_authority_alarms_until_another_takes_its_place(alerts: Bench, world: World) -> None:  # noqa: F811
    await alerts.is_quiet("AuthorityEnding")
    world.clock.advance((AUTHORITY_DAYS - 100) * DAY)
    await alerts.fires("AuthorityEnding")
    new = create_authority(CLUSTER, clock=world.clock)
    for trusted in ((new, world.authority), (new,)):
        world.names_authorities(*trusted)
        await world.worker().work()
        await world.worker().work()
    await alerts.resolves("AuthorityEnding")


@proves("OperatorCertificateEnding")
async def test_operator_who_stays_away_is_named_until_revoked(alerts: Bench, tmp_path: Path) -> None:
    async with object_node(tmp_path) as made:
        meta, now_ms = made.meta, CLOCK.unix_ms()
        ann = AddOperator(
            name="ann", role=Role.AUDITOR, key=bytes(32), expires_unix_ms=now_ms + 30 * DAY * 1000, added_by=""
        )
        await meta.control(ann, deadline=soon())
        membership = Membership(NodeId(1), {})
        membership.update_operators(meta.view.operators())
        network.OPERATORS_LEFT.watch(lambda: network._measure_operator_expiry(membership, now_ms))
        alerts.report(lambda: watch.operator_gauges(meta.view.operators().operators, now_ms))
        now_ms += 15 * DAY * 1000
        await alerts.is_quiet("OperatorCertificateEnding")
        now_ms += 10 * DAY * 1000
        await alerts.fires("OperatorCertificateEnding")
        await meta.control(RevokeOperator(name="ann"), deadline=soon())
        await alerts.resolves("OperatorCertificateEnding")


@proves("NodeLinkBroken")
async def test_link_is_named_while_a_detour_is_in_use(alerts: Bench) -> None:
    routes = {}
    network.DETOURS.watch(lambda: network._measure_detours(routes, Membership(NodeId(1), {})))
    await alerts.is_quiet("NodeLinkBroken")
    routes[NodeId(2)] = Route(via=NodeId(3))
    await alerts.fires("NodeLinkBroken")
    routes.clear()
    await alerts.resolves("NodeLinkBroken")


@proves("MetadataSetAside")
async def test_later_changes_raise_an_alert_until_their_mark_is_deleted(alerts: Bench, tmp_path) -> None:
    mark = tmp_path / "epoch" / late_mirror.LATER_CHANGES
    mark.parent.mkdir()
    mark.touch()
    await alerts.is_quiet("MetadataSetAside")
    context: Any = SimpleNamespace(files=OsFiles(), paths=SimpleNamespace(set_aside=tmp_path))
    unwatch = late_mirror.report_later_changes(context)
    await alerts.fires("MetadataSetAside")
    mark.unlink()
    await alerts.resolves("MetadataSetAside")
    unwatch()


@proves("NodeRunsTwice")
async def test_twin_is_named_until_it_has_stopped_trying(alerts: Bench) -> None:
    clock = ManualClock()
    table: Any = SimpleNamespace(twins=TwinSightings(clock))
    network.TWINS.watch(lambda: network._measure_twins(table, Membership(NodeId(1), {})))
    await alerts.is_quiet("NodeRunsTwice")
    table.twins.record(NodeId(2), "10.0.0.2:7400", "10.0.0.9:7400")
    clock.advance(5 * MINUTE)
    await alerts.fires("NodeRunsTwice")
    clock.advance(2 * MINUTE)
    await alerts.resolves("NodeRunsTwice")


(READ_LOSSES,) = LOST.callbacks()
"""The bench removes the callbacks of all gauges."""


@proves("BackupLost")
async def test_deleted_pack_alerts_until_the_next_backup(alerts: Bench, keep: Keep, monkeypatch) -> None:  # noqa: F811
    for name, value in {"DIRECTORY_SECONDS": 0, "PAUSE_FACTOR": 0, "BRIEF_WAIT_SECONDS": 60}.items():
        monkeypatch.setattr(f"dwd.features.backup.capture.inspector.{name}", value)
    watch = BackupWatch(keep.parts)
    LOST.watch(READ_LOSSES)
    await keep.back_up("a")
    await watch.work()
    await alerts.is_quiet("BackupLost")
    keep.files("packs")[0].unlink()
    await watch.work()
    assert (await alerts.fires("BackupLost")).labels == (("policy", "p"),)
    await keep.back_up()
    await watch.work()
    await alerts.resolves("BackupLost")


@proves("BackupUnverified")
async def test_old_repository_is_unverified_until_its_content_is_read(alerts: Bench, keep: Keep) -> None:  # noqa: F811
    watch = VerifyWatch(keep.parts)
    await watch.work()
    await alerts.is_quiet("BackupUnverified")
    await repos(keep.parts).put("r", Repo(location=str(keep.directory), added_unix_ms=1))
    await keep.done("backup.verify", repo="r")
    await watch.work()
    assert (await alerts.fires("BackupUnverified")).labels == (("depth", "content"), ("repo", "r"))
    await keep.done("backup.verify", repo="r", depth="content")
    await watch.work()
    await alerts.resolves("BackupUnverified")


@proves("DrillOverdue", "DrillFailed")
async def test_drill_is_overdue_until_it_runs_and_has_failed_until_it_passes(
    alerts: Bench,
    stage: Stage,  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    parts, order = stage.node.parts, {"scenario": "full-restore", "repo": "vault"}
    watch = DrillWatch(parts)

    async def schedule() -> None:
        daily = Timetable(cron="0 3 * * *")
        await set_schedule(
            parts, f"{SCHEDULES}full-restore", kind=KIND, arguments=order, timetable=daily, asked_by="ann"
        )
        await watch.work()

    await schedule()
    await alerts.is_quiet("DrillOverdue", "DrillFailed")
    with monkeypatch.context() as earlier:
        then = parts.clock.unix_ms() - 2 * DAY * 1000
        earlier.setattr(
            "dwd.features.backup.context.DrContext.clock",
            SimpleNamespace(unix_ms=lambda: then, monotonic=CLOCK.monotonic),
        )
        await schedule()
    await watch.work()
    await alerts.fires("DrillOverdue")
    stage.holds = False
    await stage.node.run(KIND, **order)
    await watch.work()
    await alerts.resolves("DrillOverdue")
    await alerts.fires("DrillFailed")
    stage.holds = True
    await stage.node.run(KIND, **order)
    await watch.work()
    await alerts.resolves("DrillFailed")


@proves("DependencyVulnerable", "DependencyScanUnknown")
async def test_scan_alerts_of_a_finding_and_of_a_stale_database(alerts: Bench, tmp_path: Path) -> None:
    scans, own = Rig(tmp_path, alerts.clock), LocalScan("n1")
    await alerts.is_quiet("DependencyVulnerable", "DependencyScanUnknown")
    own.set_scan_source(scans.watch.latest)
    scans.publish(osv("X-1", "kit"))
    await scans.watch.work()
    await alerts.is_quiet("DependencyScanUnknown")
    await alerts.fires("DependencyVulnerable")
    await scans.verdict_after(days=15)
    await alerts.fires("DependencyScanUnknown")
    scans.publish()
    await scans.watch.work()
    await alerts.resolves("DependencyScanUnknown")
    await alerts.resolves("DependencyVulnerable")


@proves("ComplianceViolated", "BreakGlassUsed")
async def test_violation_and_emergency_access_alarm_until_mended_and_reviewed(alerts: Bench, clinic: Clinic) -> None:  # noqa: F811
    check = Told()
    _, rounds = clinic.assessing({CheckId.TLS: check})
    await clinic.enable()
    with ExitStack() as stack:
        loaded = {COMPLIANCE: SimpleNamespace(worker=rounds, access=clinic.access)}
        export_gauges(FakeContext(meta=clinic.meta, stack=stack, components=loaded))
        await rounds.work()
        await alerts.is_quiet("ComplianceViolated", "BreakGlassUsed")
        check.finding, opened = BROKEN, await clinic.access.break_glass(spec(reason="the patient is in surgery"), 60)
        await rounds.work()
        await alerts.fires("ComplianceViolated")
        await alerts.fires("BreakGlassUsed")
        check.finding = None
        await rounds.work()
        await alerts.resolves("ComplianceViolated")
        await clinic.access.review(opened.id, justified=True, note="", by="auditor")
        await alerts.resolves("BreakGlassUsed")
