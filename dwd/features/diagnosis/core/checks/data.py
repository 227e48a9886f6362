"""Checks that data is redundant, and that the background work protecting it is running."""

from collections.abc import Iterator
from dataclasses import replace

from dwd.base.ids import CONTROL_GROUP
from dwd.base.units import counted, format_duration
from dwd.cluster.decommission.core.facts import group_name
from dwd.cluster.survival.core.single_losses import DISK, NODE
from dwd.cluster.survival.core.verdict import Outcome
from dwd.features.diagnosis.core.check import DoctorFinding, advice, check, critical, warning
from dwd.features.diagnosis.core.facts import Facts, Source

VAULT_WORKER = "keys.vault"
REPAIRING = frozenset({"blocks.repair", "blocks.walk"})
FORGOTTEN_MS = 3_600_000
"""How long a job, or a new data placement layout, may wait before it is reported as probably forgotten."""


@check(
    "no-redundancy",
    "A bucket has insufficient redundancy",
    "A disk or node failure can cause data loss.",
    Source.CONTROL,
)
def no_redundancy(facts: Facts) -> Iterator[DoctorFinding]:
    for bucket in facts.buckets:
        if bucket.shortfall:
            evidence = f"profile {bucket.profile} {bucket.shortfall}"
            yield warning(f"bucket {bucket.name}", evidence, f"dwctl profile explain {bucket.name}")
        elif not bucket.survives_devices and len(facts.devices) > 1:
            evidence = f"profile {bucket.profile} cannot tolerate any device failure"
            yield warning(f"bucket {bucket.name}", evidence, f"dwctl bucket set-profile {bucket.name} auto")
        elif bucket.name in facts.unconverted_buckets:
            evidence = f"new objects get profile {bucket.profile}, but some stored blocks have only one copy"
            convert = f"dwctl bucket set-profile {bucket.name} {bucket.profile}"
            yield warning(
                f"bucket {bucket.name}", evidence, "dwctl heal status" if facts.underprotected_blocks else convert
            )
    if facts.underprotected_blocks:
        evidence = f"{counted(facts.underprotected_blocks, 'block awaits', 'blocks await')} a stronger profile"
        yield warning("cluster", evidence, "dwctl heal status")


@check(
    "unreadable-data",
    "Some objects cannot be read",
    "They are lost, unless a device comes back or a backup has them.",
    Source.STATUS,
)
def check_unreadable_data(facts: Facts) -> Iterator[DoctorFinding]:
    if facts.has_unreadable_blocks:
        yield critical("cluster", "some blocks have too few fragments", "dwctl heal damaged")


@check(
    "unknown-redundancy",
    "The redundancy of stored blocks is unknown",
    "Blocks may lack fragments that repair has not found yet.",
    Source.STATUS,
)
def check_unknown_redundancy(facts: Facts) -> Iterator[DoctorFinding]:
    """A node that is down has a finding of its own."""
    if facts.is_redundancy_unknown and all(node.up for node in facts.nodes):
        yield warning("cluster", "blocks are still being counted", "dwctl heal status")


@check(
    "single-failure",
    "One failure can stop the cluster or lose data",
    "Requests fail until an operator acts, or objects must be restored from a backup.",
    Source.STATUS,
)
def check_single_failures(facts: Facts) -> Iterator[DoctorFinding]:
    """Warns if a cluster of several machines would lose data with one disk or node. Anything milder is advice."""
    is_development = all(machine.loopback for machine in facts.machines)
    for loss in facts.single_losses:
        if loss.outcome is not Outcome.SERVES:
            is_unexpected = len(facts.nodes) > 1 and not is_development and loss.level in {DISK, NODE}
            make_finding = warning if is_unexpected and loss.outcome is Outcome.LOST else advice
            lead = "the outcome of its loss is unknown: " if loss.outcome is Outcome.UNKNOWN else "without it, "
            finding = make_finding(f"{loss.level} {loss.domain}", f"{lead}{loss.reason}", loss.command)
            loses_all = loss.outcome is Outcome.LOST and loss.reason.startswith(group_name(CONTROL_GROUP))
            yield replace(finding, headline="One failure loses all data") if loses_all else finding


@check(
    "survival-goal",
    "A survival goal is not met",
    "A failure that the bucket should tolerate would make it unavailable.",
    Source.GOALS,
)
def survival_goal(facts: Facts) -> Iterator[DoctorFinding]:
    for missed in facts.missed_goals:
        make_finding, state = (warning, "at risk") if missed.only_at_risk else (critical, "not met")
        evidence = f"goal {missed.goal} is {state}: {missed.reason}"
        yield make_finding(f"bucket {missed.bucket}", evidence, "dwctl topology goals")


@check(
    "paused-worker",
    "A background worker is paused",
    "The worker's repair, cleanup or monitoring tasks are building up.",
    Source.WORKERS,
)
def paused_worker(facts: Facts) -> Iterator[DoctorFinding]:
    for worker in facts.workers:
        if worker.paused:
            command = f"dwctl worker set {worker.name} --resume --node {worker.node}"
            yield (critical if worker.name in REPAIRING else warning)(worker.node, f"{worker.name} is paused", command)


@check(
    "failing-worker",
    "A background worker is failing",
    "Its tasks are not done until the cause is fixed.",
    Source.WORKERS,
)
def failing_worker(facts: Facts) -> Iterator[DoctorFinding]:
    for worker in facts.workers:
        if worker.error and not worker.paused and worker.name != VAULT_WORKER:
            yield warning(worker.node, f"{worker.name}: {worker.error}", f"dwctl worker list --node {worker.node}")


@check(
    "stuck-job",
    "A job has been paused or blocked for a long time",
    "Its work is incomplete, and jobs that need the same resources must wait.",
    Source.CONTROL,
)
def stuck_job(facts: Facts) -> Iterator[DoctorFinding]:
    for job in facts.jobs:
        if job.paused and (paused_ms := facts.now_ms - job.updated_ms) > FORGOTTEN_MS:
            evidence = f"{job.kind} has been paused for {format_duration(paused_ms / 1000)}"
            yield warning(job.id, evidence, f"dwctl job resume {job.id}")
        elif job.blocker and (age := facts.now_ms - job.created_ms) > FORGOTTEN_MS:
            evidence = f"{job.kind} started {format_duration(age / 1000)} ago and is waiting for {job.blocker}"
            yield advice(job.id, evidence, f"dwctl why {job.id}")


@check(
    "layout-not-applied",
    "A staged layout has not been applied",
    "New devices stay empty, and removed devices are still assigned data.",
    Source.CONTROL,
)
def layout_not_applied(facts: Facts) -> Iterator[DoctorFinding]:
    if facts.staged_layout_ms and facts.now_ms - facts.staged_layout_ms > FORGOTTEN_MS:
        since = format_duration((facts.now_ms - facts.staged_layout_ms) / 1000)
        yield warning(
            "cluster", f"automatic layouts are off, and a layout was staged {since} ago", "dwctl layout apply"
        )


@check(
    "layout-limit",
    "Too many layouts are in use",
    "No disk can join or leave until the blocks of an old layout are moved, repaired or deleted.",
    Source.CONTROL,
)
def check_layout_limit(facts: Facts) -> Iterator[DoctorFinding]:
    if epochs := facts.layouts_at_limit:
        evidence = f"{counted(len(epochs), 'layout')} are in use, from layout {epochs[0]} on, and no further one fits"
        command = "dwctl layout show # finalize any upgrade, and let `dwctl heal status` finish"
        if facts.has_unreadable_blocks:
            command = "dwctl heal damaged # restore or delete these versions, which keep their layouts in use"
        yield critical("cluster", evidence, command)


@check(
    "vault",
    "A named key cannot be fetched from Vault",
    "Its objects cannot be read or written once the cached key expires.",
    Source.WORKERS,
)
def check_vault(facts: Facts) -> Iterator[DoctorFinding]:
    for worker in facts.workers:
        if worker.name == VAULT_WORKER and worker.error and not worker.paused:
            yield critical(worker.node, worker.error, "dwctl keyring list # unseal Vault, or replace the credentials")


CHECKS = (
    no_redundancy,
    check_unreadable_data,
    check_unknown_redundancy,
    check_single_failures,
    survival_goal,
    paused_worker,
    failing_worker,
    stuck_job,
    layout_not_applied,
    check_layout_limit,
    check_vault,
)
