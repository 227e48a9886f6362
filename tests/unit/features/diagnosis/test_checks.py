"""Every check of the doctor fires on its fault, alone, and stays quiet on what only looks like it."""

from dataclasses import replace

import pytest

from dwd.api.admin.snapshot import GroupSnapshot
from dwd.base.units import GIB, MIB
from dwd.cluster.survival.core.verdict import Outcome
from dwd.features.alerting.doctor import Alerting
from dwd.features.backup.doctor import Backup
from dwd.features.diagnosis.core.doctor import FINDINGS_MAX
from dwd.features.diagnosis.core.facts import (
    Facts,
    Source,
    Worker,
)
from dwd.features.diagnosis.points import DOCTOR_CHECKS
from dwd.features.upgrade.doctor import Upgrade
from tests.support.fakes.doctor import CHECKS, examine
from tests.support.features.diagnosis import (
    DISK,
    DOWN,
    FIRING,
    HOUR,
    LOG,
    LOSS,
    NONE,
    NOW,
    PORT,
    PROCESS,
    SOUND,
    certificate,
    disk,
    grown,
    job,
    listener,
    process,
    sandbox,
    second,
    sound,
    voters,
    with_copy,
    with_ssd,
    zones,
)

QUIET = [
    ("audit-gap", DOWN),
    ("later-changes", DOWN),
    ("failover-not-ready", sound(readiness=())),
    ("minio-admin-actions", sound(admin_policies=[])),
    ("reused-login", sound(logins={})),
    ("no-alert-channel", sound(alerts=Alerting(channels=1))),
    ("undelivered-alerts", sound(alerts=Alerting(channels=1))),
    ("failed-over", second("nodes", failed_over=True, maintenance_until_unix_ms=NOW + HOUR)),
    ("failed-over", second("nodes", failed_over=True, state="down")),
    ("survival-goal", sound(buckets=NONE)),
    ("single-failure", sound(single_losses=(replace(LOSS, outcome=Outcome.SERVES),))),
    ("unreadable-data", DOWN),
    ("unknown-redundancy", replace(DOWN, is_redundancy_unknown=True)),
    ("broken-link", SOUND),
    ("wrong-mtu", SOUND),
    ("node-down", second("machines", unreached={"n3": "refused"})),
    ("unreachable-node", replace(DOWN, machines=(replace(SOUND.machines[0], unreached={"n2": "refused"}),))),
    ("unreachable-port", replace(DOWN, closed_ports=PORT)),
    ("clock", second("nodes", clock_offset_seconds=-0.2)),
    ("version-mix", DOWN),
    ("upgrade-left", sound(upgrade=Upgrade(summary="rolls"))),
    ("settings-differ", second("machines", settings={"telemetry.log_level": "error"})),
    ("settings-drift", SOUND),
    ("debug-log", second("machines", settings={"telemetry.log_level": "error"})),
    ("no-leader", DOWN),
    ("few-voters", voters("n1", "n2", "n3")),
    ("split-votes", replace(voters("n1"), nodes=SOUND.nodes[:2])),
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
    ("unidentified-disk", disk(name="overlay 0:45")),
    ("bulk-fallback", second("machines", bulk_sockets_max=128)),
    ("fast-path", disk(fallbacks=("reflink",))),
    ("silent-device", second("devices", state="rebuilding")),
    ("device-errors", second("devices", state="failed", errors=3)),
    ("scrub-late", second("devices", unscrubbed_days=13)),
    ("metadata-forecast", grown(4 * GIB)),
    ("metadata-forecast", grown(MIB, used_bytes=0)),
    ("metadata-forecast", grown(50 * GIB, disks=(LOG, replace(LOG, path="/a", holds_log=False)))),
    ("mixed-disks", with_ssd(state="draining")),
    ("mixed-disks", replace(with_ssd(), machines=disk(rotational=None).machines)),
    ("no-redundancy", sound(buckets=NONE, devices=SOUND.devices[:1])),
    ("no-backup", sound(backups=(), objects=0)),
    ("no-backup", sound(backups=(), missing={"backups": "no leader"})),
    ("no-backup", sound(backups=(Backup(name="p", bucket="photos"),))),
    ("backup-lost", sound(backups=(Backup(name="p", alarms=("it failed",)),))),
    ("backup-late", sound(backups=())),
    ("backup-late", sound(backups=(Backup(name="p", alarms=("policy p: it is gone",), target_damage="it is gone"),))),
    ("backup-requests", sound(backups=(Backup(name="p", interval_seconds=1),))),
    ("backup-requests", sound(backups=(Backup(name="p", interval_seconds=300, monthly_requests=34_560),))),
    ("kept-versions", sound(kept_versions=())),
    ("no-trash", sound(trash_off=False)),
    ("metadata-copy", with_copy(1, has_copy=True)),
    ("paused-worker", sound(workers=(Worker(node="n2", name="blocks.repair"),))),
    ("vault", sound(workers=(Worker(node="n2", name="keys.vault"),))),
    ("failing-worker", sound(workers=(Worker(node="n2", name="blocks.repair"),))),
    ("stuck-job", job(9 * HOUR)),
    ("stuck-job", job(HOUR // 2, paused=True, blocker="n3")),
    ("layout-limit", SOUND),
    ("grpc-connections", second("machines", grpc_connections_max=76)),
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
    leaderless = replace(voters("n1", "n2", "n3", leader=""), nodes=DOWN.nodes)
    lost = replace(leaderless, groups=(GroupSnapshot(group=7, voters=("n1", "n2", "gone"), leader=""),))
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
    for feature in DOCTOR_CHECKS.load_all():
        at = names.index(feature.after) + 1 if feature.after else len(names) - len(feature.checks)
        assert tuple(CHECKS[at : at + len(feature.checks)]) == feature.checks


def test_loss_of_all_data_comes_before_warnings_but_after_what_is_critical_now() -> None:
    loss = replace(LOSS, level="zone", reason="the control group, group 1 would have no replica left")
    paused = Worker(node="n1", name="blocks.gc", paused=True)
    first, then, *_ = examine(sound(single_losses=(loss,), workers=(paused,)))
    assert (first.fault, first.state, then.state) == ("One failure loses all data", "advice", "warning")
    first, then, *_ = examine(sound(single_losses=(loss,), workers=(replace(paused, name="blocks.repair"),)))
    assert (first.state, then.fault) == ("critical", "One failure loses all data")
