"""Decides whether an upgrade may begin. Each pre-flight check is a pure function of previously gathered facts.

Invariant: a check fails if its facts could not be gathered. An operator can waive some failed checks. These are the
checks where the operator may have better information, or may accept the risk (docs/upgrades.md#how-upgrades-work).
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from enum import StrEnum

from dwd.api.admin.snapshot import Certificate, NodeSnapshot
from dwd.base.errors import InvalidArgument, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.ids import job_name
from dwd.base.installation import Fitness, Installation
from dwd.base.policy import Goal
from dwd.base.releases import SERIES, Release, Series
from dwd.base.slo.objectives import Unit
from dwd.base.units import DAY_SECONDS, GIB, counted, format_bytes, format_duration, format_time_left, join_first_few
from dwd.blocks.placement.one_node_writes import ENABLE_COMMAND, NODES_MAX
from dwd.cluster.decommission.core.facts import group_name
from dwd.cluster.failover.core.votes import explain_kept_votes, find_ready_mirror
from dwd.cluster.survival.core.goals import BucketGoal, GoalState, GoalStatus
from dwd.cluster.survival.core.loss_analysis import LossAnalysis
from dwd.cluster.survival.core.snapshot import SurvivalSnapshot
from dwd.cluster.survival.core.what_if import WhatIf
from dwd.features.diagnosis.core.machine import FULL_CRITICAL, Disk
from dwd.features.slo.core.budgets import BudgetStatus, State
from dwd.features.upgrade.core.values import PreflightResult
from dwd.meta.core.control.job_rows import JobRow

BACKUP_SECONDS_MAX = DAY_SECONDS
DATA_FREE_BYTES_MIN = GIB
"""The free space that an upgrade requires in a node's data directory.

Raft logs grow during an upgrade, because they are not compacted while a follower is down. Migrations also need space.
"""
NAMED_MAX = 3
UNINTERRUPTIBLE = frozenset(
    {
        "authority.drop",
        "authority.rotate",
        "keyring.rotate",
        "backup.restore",
        "bucket.undo",
        "drill.run",
        "failover.node",
        "failover.zone",
        "node.drain",
        "node.remove",
        "node.replace",
        "node.restart",
        "region.failback",
        "region.failover",
        "region.fence",
        "region.remove",
    }
)
"""Job kinds that block an upgrade while they run.

They would survive the restarts. But they take nodes down themselves, need all nodes, or handle an emergency.
"""


class Check(StrEnum):
    """The pre-flight checks, in display order."""

    VERSIONS = "versions"
    NODES = "nodes"
    QUORUM = "quorum"
    SURVIVAL = "survival"
    JOBS = "jobs"
    DISK = "disk"
    CERTIFICATES = "certificates"
    BACKUPS = "backups"
    ERROR_BUDGET = "error-budget"
    INSTALLED = "installed"
    CONFIGURATION = "configuration"


WAIVABLE = (Check.QUORUM, Check.SURVIVAL, Check.DISK, Check.CERTIFICATES, Check.BACKUPS, Check.ERROR_BUDGET)


def build_passed_result(check: Check, text: str) -> PreflightResult:
    return PreflightResult(check=check, passed=True, text=text)


def build_failed_result(check: Check, faults: Sequence[str], hint: str, *, waivable: bool = True) -> PreflightResult:
    """Builds a failed result. It can be waived only if `waivable` is true and the check is in WAIVABLE."""
    more = f"; and {len(faults) - NAMED_MAX} more" if len(faults) > NAMED_MAX else ""
    text = "; ".join(faults[:NAMED_MAX]) + more
    return PreflightResult(check=check, passed=False, text=text, hint=hint, waivable=waivable and check in WAIVABLE)


def build_unknown_result(check: Check, why: str) -> PreflightResult:
    """Builds the result of a check that could not run.

    The quorum check cannot be waived in this case, because the risk is unknown.
    """
    hint = "check `dwctl cluster status`, then try again"
    return build_failed_result(check, [f"the check could not run: {why}"], hint, waivable=check is not Check.QUORUM)


def check_nodes(daemons: Sequence[NodeSnapshot]) -> PreflightResult:
    if down := [daemon.name for daemon in daemons if not daemon.up]:
        hint = f"restart or remove the node; see `dwctl why {down[0]}`"
        return build_failed_result(Check.NODES, [f"no response from {join_first_few(down)}"], hint)
    if failed_over := [daemon.name for daemon in daemons if daemon.failed_over]:
        hint = f"fail it back with `dwctl failover node {failed_over[0]} --return`"
        return build_failed_result(Check.NODES, [f"failed over: {join_first_few(failed_over)}"], hint)
    return build_passed_result(Check.NODES, f"{len(daemons)} of {len(daemons)} nodes are up")


def check_quorum(picture: SurvivalSnapshot) -> PreflightResult:
    """Checks that every Raft group keeps quorum with any one node down.

    The only voter of two nodes counts as having handed over its votes. A failure can be waived only if the cluster is
    so small that the check would fail even with all voters healthy.
    """
    analysis = LossAnalysis(picture)
    if stopped := analysis.compute_current_margin().stopped:
        faults = [f"{group_name(group)} has no quorum" for group in stopped]
        return build_failed_result(Check.QUORUM, faults, "see `dwctl raft status`", waivable=False)
    fatal = analysis.find_quorum_risks(Goal.NODE)
    if not fatal:
        return build_passed_result(Check.QUORUM, "every group keeps quorum with any one node down")
    if fatal.keys() <= {group.group for group in picture.groups if find_ready_mirror(picture.topology, group)}:
        return build_passed_result(Check.QUORUM, "the only voter hands its votes to the other node before it restarts")
    faults = [
        f"{group_name(group)} loses quorum without {analysis.format_domain(Goal.NODE, node)}"
        for group, node in fatal.items()
    ]
    if fatal.keys() <= LossAnalysis(picture, mended=True).find_quorum_risks(Goal.NODE).keys():
        kept = explain_kept_votes(picture.topology, picture.groups, {group.leader for group in picture.groups})
        hint = "; ".join(kept) or "add a second node"
        return build_failed_result(Check.QUORUM, faults, f"{hint}; otherwise clients must wait during a restart")
    return build_failed_result(Check.QUORUM, faults, "a voter is unhealthy: see `dwctl raft status`", waivable=False)


def check_survival(picture: SurvivalSnapshot, verdicts: Sequence[tuple[BucketGoal, GoalStatus]]) -> PreflightResult:
    analysis = LossAnalysis(picture)
    fatal = {scheme: analysis.find_fatal_domain(Goal.NODE, scheme, picture.in_use) for scheme in picture.stock.blocks}
    if lost := {scheme: node for scheme, node in fatal.items() if node is not None}:
        faults = [
            f"blocks of {s.scheme} cannot be read without {analysis.format_domain(Goal.NODE, n)}"
            for s, n in lost.items()
        ]
        if silent := picture.describe_silent_devices():
            faults.insert(0, silent)
        return build_failed_result(
            Check.SURVIVAL, faults, "see `dwctl topology tree`; reads of these blocks fail while that node restarts"
        )
    if doubts := picture.stock.list_caveats():
        return build_failed_result(Check.SURVIVAL, doubts, "wait for repair with `dwctl wait heal=done`")
    if missed := [(goal, verdict) for goal, verdict in verdicts if verdict.state is not GoalState.KEPT]:
        faults = [f"the goal of {goal.bucket} is {verdict.state}: {verdict.reason}" for goal, verdict in missed]
        return build_failed_result(Check.SURVIVAL, faults, missed[0][1].remedy)
    passed = build_passed_result(
        Check.SURVIVAL, "every block stays readable with any one node down, and every goal is met"
    )
    return replace(passed, hint=_warn_of_failing_writes(picture))


def _warn_of_failing_writes(picture: SurvivalSnapshot) -> str:
    """Returns a warning if writes would fail while some node restarts, or an empty string."""
    model = WhatIf(picture)
    for node in sorted(model.running):
        if model.writes.list_unwritable_buckets(model.hardware.list_devices([node])):
            is_pair = len({view.node for view in picture.devices}) == NODES_MAX
            remedy = f"run `{ENABLE_COMMAND}`, or see" if is_pair else "or see"
            return (
                "writes to some buckets fail while a node restarts, which can roll the upgrade back; "
                f"pause them, {remedy} `dwctl what-if --node NODE`"
            )
    return ""


def check_jobs(live: Sequence[JobRow]) -> PreflightResult:
    if blocking := [row for row in live if row.kind in UNINTERRUPTIBLE]:
        faults = [f"{job_name(row.job)} ({row.kind}) has not finished" for row in blocking]
        return build_failed_result(
            Check.JOBS, faults, f"wait for it with `dwctl job watch {job_name(blocking[0].job)}`, or cancel it"
        )
    return build_passed_result(Check.JOBS, "no uninterruptible jobs are running")


def check_disk_space(disks: Mapping[str, Sequence[Disk]]) -> PreflightResult:
    """Checks that every disk has enough free space. `disks` is keyed by node name."""
    faults, log_unwritable = [], False
    for node, node_disks in disks.items():
        for usage in node_disks:
            required = max(int(usage.total * (1 - FULL_CRITICAL)), DATA_FREE_BYTES_MIN if usage.holds_log else 0)
            if usage.error:
                faults.append(f"{node}: {usage.path}: {usage.error}")
            elif usage.free < required:
                faults.append(
                    f"{node}: {usage.path} has {format_bytes(usage.free)} free, but needs {format_bytes(required)}"
                )
            log_unwritable |= usage.holds_log and (bool(usage.error) or not usage.free)
    if faults:
        return build_failed_result(
            Check.DISK, faults, "free up space; `dwctl doctor` lists the disks", waivable=not log_unwritable
        )
    least = min((usage.free for node_disks in disks.values() for usage in node_disks if usage.holds_log), default=0)
    return build_passed_result(
        Check.DISK, f"every disk has enough free space; the fullest data directory has {format_bytes(least)} free"
    )


def check_certificates(certificates: Sequence[Certificate], now_ms: int) -> PreflightResult:
    """Checks that no renewal is overdue, because a node with an expired certificate cannot rejoin after its restart."""
    seconds_left = {cert: (cert.ends_ms - now_ms) / 1000 for cert in certificates}
    if overdue := [cert for cert in certificates if cert.is_overdue]:
        faults = [
            f"the certificate of {'the CA' if cert.kind == 'authority' else cert.name} has not been renewed "
            f"(time left: {format_time_left(seconds_left[cert])})"
            for cert in overdue
        ]
        valid = all(seconds_left[cert] > 0 for cert in overdue)
        return build_failed_result(
            Check.CERTIFICATES, faults, "run `dwctl doctor` to see how to renew it", waivable=valid
        )
    least = min(seconds_left.values(), default=0)
    return build_passed_result(Check.CERTIFICATES, f"the next certificate expires in {format_time_left(least)}")


def check_backups(unsaved_seconds: Mapping[str, float | None], losses: Sequence[str] = ()) -> PreflightResult:
    """Checks that backups are recent, and still on their targets.

    `unsaved_seconds` is the age of each policy's oldest unsaved change, or None before its first backup. `losses`
    says what the targets lack.
    """
    if losses:
        return build_failed_result(Check.BACKUPS, losses, "see `dwctl backup status`")
    if not unsaved_seconds:
        return build_failed_result(
            Check.BACKUPS, ["the cluster has no backup policy"], "create one; see `dwctl backup policy --help`"
        )
    stale = {name: age for name, age in unsaved_seconds.items() if age is None or age > BACKUP_SECONDS_MAX}
    if stale:
        faults = [
            f"policy {name} has no backup" if age is None else f"policy {name} is {format_duration(age)} behind"
            for name, age in stale.items()
        ]
        return build_failed_result(Check.BACKUPS, faults, f"run `dwctl backup run {min(stale)}`")
    oldest = max(age or 0 for age in unsaved_seconds.values())
    return build_passed_result(Check.BACKUPS, f"no policy is more than {format_duration(oldest)} behind")


def check_error_budget(statuses: Sequence[BudgetStatus]) -> PreflightResult:
    """Checks that every SLO has error budget left. SLOs on recovery drills are ignored: no upgrade affects them."""
    relevant = [
        status for status in statuses if status.objective.unit is not Unit.DRILLS and status.state is not State.NO_DATA
    ]
    if at_risk := [status for status in relevant if status.state is not State.OK]:
        faults = [f"the error budget of {status.objective.name} is {status.state}" for status in at_risk]
        return build_failed_result(Check.ERROR_BUDGET, faults, f"see `dwctl slo explain {at_risk[0].objective.name}`")
    if not relevant:
        return build_passed_result(Check.ERROR_BUDGET, "no SLO data yet")
    return build_passed_result(
        Check.ERROR_BUDGET, f"error budget remains for {counted(len(relevant), 'objective')}, and none is burning"
    )


def check_waivers(waived: Collection[str]) -> None:
    """Raises InvalidArgument if a check is unknown or cannot be waived."""
    for name in waived:
        if name not in WAIVABLE:
            why = "cannot be waived" if name in tuple(Check) else "is not a known check"
            hint = f"checks that can be waived: {', '.join(WAIVABLE)}"
            raise InvalidArgument("upgrade.no_waiver", f"{name[:64]!r} {why}", hint=hint)


def list_blocking_checks(findings: Sequence[PreflightResult], waived: Collection[str]) -> list[PreflightResult]:
    return [
        finding for finding in findings if not finding.passed and not (finding.waivable and finding.check in waived)
    ]


def require_no_blockers(findings: Sequence[PreflightResult], waived: Collection[str]) -> tuple[str, ...]:
    """Requires every check to pass or be waived, and returns warnings for the upgrade job's plan.

    The warnings are the waived checks and the hints of the passed checks. They contain no measured values, because
    those would change the plan's hash between its review and its start. Raises SafetyRefused upgrade.blocked, or
    InvalidArgument for an invalid waiver.
    """
    check_waivers(waived)
    if blocking := list_blocking_checks(findings, waived):
        hints = [
            f"{finding.check}: {finding.hint}" + (f", or pass `--waive {finding.check}`" if finding.waivable else "")
            for finding in blocking
        ]
        raise SafetyRefused(
            "upgrade.blocked",
            "the upgrade is blocked by " + "; ".join(f"{finding.check} ({finding.text})" for finding in blocking),
            hint="; ".join(hints),
            checks=",".join(finding.check for finding in blocking),
        )
    waivers = (f"check {name} is waived" for name in WAIVABLE if name in waived)
    return (*waivers, *(finding.hint for finding in findings if finding.passed and finding.hint))


@frozen
class NodeInspection:
    """The installed releases and configuration check of one node. A field is None if it could not be read."""

    node: str
    installation: Installation | None = None
    fitness: Fitness | None = None
    silence: str = ""
    """The error message of the failed inspection, or empty if it succeeded."""


def check_versions(
    target: Release, daemons: Sequence[NodeSnapshot], finalized: Series, sites: Sequence[NodeInspection]
) -> PreflightResult:
    """Checks that the nodes can be upgraded to `target`. `finalized` is the series whose data formats are in use."""
    running = {Release.parse(daemon.version) for daemon in daemons if daemon.version}
    earlier = sorted(running - {target})
    if not earlier and finalized.name == _find_previous_series(target, target, sites):
        return build_passed_result(
            Check.VERSIONS, f"every node was switched to {target} manually; the upgrade will record and monitor this"
        )
    if not earlier:
        hint = "see `dwctl upgrade status`"
        return build_failed_result(Check.VERSIONS, [f"every reachable node already runs {target}"], hint)
    if earlier[-1] > target:
        hint = "to roll back, run `dwctl upgrade rollback`"
        return build_failed_result(Check.VERSIONS, [f"{target} is older than the running release {earlier[-1]}"], hint)
    if len(earlier) > 1:
        hint = f"switch every node to {earlier[-1]} first, so that there is a single release to roll back to"
        return build_failed_result(Check.VERSIONS, [f"the nodes run {join_first_few(earlier)}"], hint)
    return _check_upgrade_path(earlier[0], target, finalized, _find_previous_series(target, earlier[0], sites))


def _check_upgrade_path(source: Release, target: Release, finalized: Series, follows: str) -> PreflightResult:
    if source.series == target.series or finalized.name in {target.series, follows}:
        return build_passed_result(
            Check.VERSIONS, f"{source} to {target}; the cluster is finalized at {finalized.name}"
        )
    if follows == source.series:
        fault = (
            f"a rolling upgrade to {target} must start from {follows}, but this cluster is finalized at "
            f"{finalized.name}"
        )
        return build_failed_result(Check.VERSIONS, [fault], "finish the previous upgrade with `dwctl upgrade finalize`")
    between = follows or f"the release after {source.series}"
    fault = f"{source} to {target} skips a version"
    hint = f"upgrade to {between} and finalize first, or stop the whole cluster (`dwctl help manual-upgrades`)"
    return build_failed_result(Check.VERSIONS, [fault], hint)


def _find_previous_series(target: Release, source: Release, sites: Sequence[NodeInspection]) -> str:
    """Returns the release series (major.minor) that precedes the target's series.

    If no binary reports the predecessor, it is inferred from the version numbers.
    """
    reported = (site.fitness.series for site in sites if site.fitness)
    if known := next((series for series in (*SERIES, *reported) if series.name == target.series), None):
        return known.follows
    successors = {(source.major, source.minor + 1), (source.major + 1, 0)}
    return source.series if (target.major, target.minor) in successors else ""


def check_installed(target: Release, sites: Sequence[NodeInspection]) -> PreflightResult:
    """Checks that every node has the target release and the earlier release installed.

    Even a node that was switched manually needs the earlier release, for a rollback.
    """
    if silent := [site for site in sites if site.silence and not site.installation]:
        fault = f"cannot inspect {join_first_few(site.node for site in silent)}: {silent[0].silence}"
        return build_failed_result(
            Check.INSTALLED, [fault], "slots require `dwd slot run` on every node; see also --method"
        )
    installations = {site.node: site.installation for site in sites if site.installation}
    for release in (target, *sorted({slots.active for slots in installations.values()} - {target})):
        if lacking := [node for node, slots in installations.items() if release not in slots.installed]:
            fault = f"{release} is not installed on {join_first_few(lacking)}"
            return build_failed_result(Check.INSTALLED, [fault], "run `dwd slot install` there")
    if len(installations) < len(sites):
        return build_passed_result(
            Check.INSTALLED, f"not checked: this method fetches {target} when it switches a node"
        )
    return build_passed_result(Check.INSTALLED, f"every node has {target} and the release to roll back to")


def check_configuration(target: Release, sites: Sequence[NodeInspection]) -> PreflightResult:
    if faults := list(_list_config_faults(sites)):
        return build_failed_result(
            Check.CONFIGURATION, faults, f"fix the problem on that node; run `dwd check-config` of {target} for details"
        )
    if unchecked := [site.node for site in sites if site.fitness is None]:
        return build_passed_result(
            Check.CONFIGURATION, f"not checked: could not run {target} on {join_first_few(unchecked)}"
        )
    return build_passed_result(Check.CONFIGURATION, f"{target} accepts the settings, ports and data of every node")


def _list_config_faults(sites: Sequence[NodeInspection]) -> Iterator[str]:
    for site in sites:
        if site.silence and site.installation:  # the others block `installed`
            yield f"could not check {site.node}: {site.silence}"
        yield from (f"{site.node}: {fault}" for fault in (site.fitness.faults if site.fitness else ()))
