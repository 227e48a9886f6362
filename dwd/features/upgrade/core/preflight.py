"""Judges whether an upgrade to a release may begin. Each check is a function of what was gathered for it.

Invariant: a check whose facts could not be gathered has failed.
A waiver exists only where an operator can know better, or can accept the cost (docs/design/upgrades.md).
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from enum import StrEnum

from dwd.base.errors import InvalidArgument, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.ids import job_name
from dwd.base.installation import Fitness, Installation
from dwd.base.policy import Goal
from dwd.base.releases import SERIES, Release, Series
from dwd.base.slo.objectives import Unit
from dwd.base.units import DAY_SECONDS, GIB, counted, first_few, format_bytes, format_duration, time_left
from dwd.cluster.decommission.core.facts import group_name
from dwd.cluster.survival.core.goals import BucketGoal, GoalState, GoalStatus
from dwd.cluster.survival.core.loss_analysis import LossAnalysis
from dwd.cluster.survival.core.snapshot import SurvivalSnapshot
from dwd.features.diagnosis.core.machine import FULL_CRITICAL, Disk
from dwd.features.slo.core.budgets import BudgetStatus, State
from dwd.features.upgrade.core.values import PreflightResult
from dwd.meta.core.control.job_rows import JobRow

BACKUP_SECONDS_MAX = DAY_SECONDS
DATA_FREE_BYTES_MIN = GIB
"""Logs cannot be cut while a follower is away, and migrations write rows anew."""
NAMED_MAX = 3
UNINTERRUPTIBLE = frozenset(
    {
        "authority.drop",
        "authority.rotate",
        "keyring.rotate",
        "backup.restore",
        "drill.run",
        "failover.node",
        "failover.zone",
        "node.drain",
        "node.remove",
        "node.replace",
        "region.failback",
        "region.failover",
        "region.fence",
        "region.remove",
    }
)
"""Every job survives a restart. These take nodes away themselves, need all nodes, or are somebody's emergency."""


class Check(StrEnum):
    """In the order in which they are shown."""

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


@frozen
class Credential:
    """The certificate of a node, or the authority that signs."""

    holder: str
    seconds_left: float
    alarmed: bool
    """Its renewal is overdue (`dwd.net.pki.renewal`)."""


@frozen
class Daemon:
    """A node, as the status of the cluster tells it."""

    name: str
    up: bool
    release: str = ""
    failed_over: bool = False


def passed(check: Check, text: str) -> PreflightResult:
    return PreflightResult(check=check, passed=True, text=text)


def failed(check: Check, faults: Sequence[str], hint: str, *, waivable: bool = True) -> PreflightResult:
    """`waivable` only matters for the checks that have a waiver."""
    more = f"; and {len(faults) - NAMED_MAX} more" if len(faults) > NAMED_MAX else ""
    text = "; ".join(faults[:NAMED_MAX]) + more
    return PreflightResult(check=check, passed=False, text=text, hint=hint, waivable=waivable and check in WAIVABLE)


def unknown(check: Check, why: str) -> PreflightResult:
    """A waiver accepts a known cost. Nobody may waive a quorum that was not looked at."""
    hint = "check `dwctl cluster status`, then try again"
    return failed(check, [f"the check could not run: {why}"], hint, waivable=check is not Check.QUORUM)


def nodes(daemons: Sequence[Daemon]) -> PreflightResult:
    if down := [one.name for one in daemons if not one.up]:
        hint = f"restart or remove the node; see `dwctl why {down[0]}`"
        return failed(Check.NODES, [f"no response from {first_few(down)}"], hint)
    if aside := [one.name for one in daemons if one.failed_over]:
        hint = f"fail it back with `dwctl failover node {aside[0]} --return`"
        return failed(Check.NODES, [f"failed over: {first_few(aside)}"], hint)
    return passed(Check.NODES, f"{len(daemons)} of {len(daemons)} nodes are up")


def quorum(picture: SurvivalSnapshot) -> PreflightResult:
    """It can be waived only where the cluster is too small ever to pass."""
    now = LossAnalysis(picture)
    if stopped := now.now().stopped:
        faults = [f"{group_name(group)} has no quorum" for group in stopped]
        return failed(Check.QUORUM, faults, "see `dwctl raft status`", waivable=False)
    fatal = now.fatal_to_groups(Goal.NODE)
    if not fatal:
        return passed(Check.QUORUM, "every group keeps quorum with any one node down")
    faults = [f"{group_name(group)} loses quorum without {now.named(Goal.NODE, node)}" for group, node in fatal.items()]
    if fatal.keys() <= LossAnalysis(picture, mended=True).fatal_to_groups(Goal.NODE).keys():
        return failed(Check.QUORUM, faults, "use at least three voters; with fewer, clients must wait during a restart")
    return failed(Check.QUORUM, faults, "a voter is unhealthy: see `dwctl raft status`", waivable=False)


def survival(picture: SurvivalSnapshot, verdicts: Sequence[tuple[BucketGoal, GoalStatus]]) -> PreflightResult:
    now = LossAnalysis(picture)
    fatal = {scheme: now.fatal_to_blocks(Goal.NODE, scheme, picture.in_use) for scheme in picture.stock.blocks}
    if lost := {scheme: node for scheme, node in fatal.items() if node is not None}:
        faults = [f"blocks of {s.scheme} cannot be read without {now.named(Goal.NODE, n)}" for s, n in lost.items()]
        return failed(
            Check.SURVIVAL, faults, "see `dwctl topology tree`; reads of these blocks fail while that node restarts"
        )
    if doubts := picture.stock.doubts():
        return failed(Check.SURVIVAL, doubts, "wait for repair with `dwctl wait heal=done`")
    if missed := [(aim, verdict) for aim, verdict in verdicts if verdict.state is not GoalState.KEPT]:
        faults = [f"the goal of {aim.bucket} is {verdict.state}: {verdict.reason}" for aim, verdict in missed]
        return failed(Check.SURVIVAL, faults, missed[0][1].remedy)
    return passed(Check.SURVIVAL, "every block stays readable with any one node down, and every goal is met")


def jobs(live: Sequence[JobRow]) -> PreflightResult:
    if found := [row for row in live if row.kind in UNINTERRUPTIBLE]:
        faults = [f"{job_name(row.job)} ({row.kind}) has not finished" for row in found]
        return failed(Check.JOBS, faults, f"wait for it with `dwctl job watch {job_name(found[0].job)}`, or cancel it")
    return passed(Check.JOBS, "no uninterruptible jobs are running")


def disk(disks: Mapping[str, Sequence[Disk]]) -> PreflightResult:
    """`disks` are by node."""
    faults, stuck = [], False
    for node, own in disks.items():
        for one in own:
            wanted = max(int(one.total * (1 - FULL_CRITICAL)), DATA_FREE_BYTES_MIN if one.holds_log else 0)
            if one.error:
                faults.append(f"{node}: {one.path}: {one.error}")
            elif one.free < wanted:
                faults.append(f"{node}: {one.path} has {format_bytes(one.free)} free, but needs {format_bytes(wanted)}")
            stuck |= one.holds_log and (bool(one.error) or not one.free)
    if faults:
        return failed(Check.DISK, faults, "free up space; `dwctl doctor` lists the disks", waivable=not stuck)
    least = min((one.free for own in disks.values() for one in own if one.holds_log), default=0)
    return passed(
        Check.DISK, f"every disk has enough free space; the fullest data directory has {format_bytes(least)} free"
    )


def certificates(credentials: Sequence[Credential]) -> PreflightResult:
    """A node whose certificate has ended cannot come back from its restart."""
    if late := [one for one in credentials if one.alarmed]:
        faults = [
            f"the certificate of {one.holder} has not been renewed (time left: {time_left(one.seconds_left)})"
            for one in late
        ]
        valid = all(one.seconds_left > 0 for one in late)
        return failed(Check.CERTIFICATES, faults, "run `dwctl doctor` to see how to renew it", waivable=valid)
    least = min((one.seconds_left for one in credentials), default=0)
    return passed(Check.CERTIFICATES, f"the next certificate expires in {time_left(least)}")


def backups(unsaved_seconds: Mapping[str, float | None]) -> PreflightResult:
    """Takes the age of the oldest change that each policy has not saved. It is None before the first backup."""
    if not unsaved_seconds:
        return failed(
            Check.BACKUPS, ["the cluster has no backup policy"], "create one; see `dwctl backup policy --help`"
        )
    stale = {name: age for name, age in unsaved_seconds.items() if age is None or age > BACKUP_SECONDS_MAX}
    if stale:
        faults = [
            f"policy {name} has no backup" if age is None else f"policy {name} is {format_duration(age)} behind"
            for name, age in stale.items()
        ]
        return failed(Check.BACKUPS, faults, f"run `dwctl backup run {min(stale)}`")
    oldest = max(age or 0 for age in unsaved_seconds.values())
    return passed(Check.BACKUPS, f"no policy is more than {format_duration(oldest)} behind")


def error_budget(statuses: Sequence[BudgetStatus]) -> PreflightResult:
    """Drills do not count: an upgrade spends none of their budget."""
    counting = [one for one in statuses if one.objective.unit is not Unit.DRILLS and one.state is not State.NO_DATA]
    if short := [one for one in counting if one.state is not State.OK]:
        faults = [f"the error budget of {one.objective.name} is {one.state}" for one in short]
        return failed(Check.ERROR_BUDGET, faults, f"see `dwctl slo explain {short[0].objective.name}`")
    if not counting:
        return passed(Check.ERROR_BUDGET, "no SLO data yet")
    return passed(
        Check.ERROR_BUDGET, f"error budget remains for {counted(len(counting), 'objective')}, and none is burning"
    )


def check_waivers(waived: Collection[str]) -> None:
    """Raises InvalidArgument for a name that is no check, and for a check that has no waiver."""
    for name in waived:
        if name not in WAIVABLE:
            why = "cannot be waived" if name in tuple(Check) else "is not a known check"
            hint = f"checks that can be waived: {', '.join(WAIVABLE)}"
            raise InvalidArgument("upgrade.no_waiver", f"{name[:64]!r} {why}", hint=hint)


def blockers(findings: Sequence[PreflightResult], waived: Collection[str]) -> list[PreflightResult]:
    return [one for one in findings if not one.passed and not (one.waivable and one.check in waived)]


def require_clear(findings: Sequence[PreflightResult], waived: Collection[str]) -> tuple[str, ...]:
    """Returns waivers and the hints of passed checks as warnings. They hold no figure, for a plan's hash covers them.

    Raises SafetyRefused upgrade.blocked, and as `check_waivers` does.
    """
    check_waivers(waived)
    if found := blockers(findings, waived):
        hints = [
            f"{one.check}: {one.hint}" + (f", or pass `--waive {one.check}`" if one.waivable else "") for one in found
        ]
        raise SafetyRefused(
            "upgrade.blocked",
            "the upgrade is blocked by " + "; ".join(f"{one.check} ({one.text})" for one in found),
            hint="; ".join(hints),
            checks=",".join(one.check for one in found),
        )
    waivers = (f"check {name} is waived" for name in WAIVABLE if name in waived)
    return (*waivers, *(one.hint for one in findings if one.passed and one.hint))


@frozen
class NodeInspection:
    """What a switcher found on one node. A field is None if it could not be read."""

    node: str
    installation: Installation | None = None
    fitness: Fitness | None = None
    silence: str = ""
    """Why a call of the switcher failed."""


def versions(
    target: Release, daemons: Sequence[Daemon], finalized: Series, sites: Sequence[NodeInspection]
) -> PreflightResult:
    """`finalized` is the series of the cluster's active version."""
    running = {Release.parse(one.release) for one in daemons if one.release}
    earlier = sorted(running - {target})
    if not earlier and finalized.name == _follows(target, target, sites):
        return passed(
            Check.VERSIONS, f"every node was switched to {target} manually; the upgrade will record and monitor this"
        )
    if not earlier:
        hint = "see `dwctl upgrade status`"
        return failed(Check.VERSIONS, [f"every reachable node already runs {target}"], hint)
    if earlier[-1] > target:
        hint = "to roll back, run `dwctl upgrade rollback`"
        return failed(Check.VERSIONS, [f"{target} is older than the running release {earlier[-1]}"], hint)
    if len(earlier) > 1:
        hint = f"switch every node to {earlier[-1]} first, so that there is a single release to roll back to"
        return failed(Check.VERSIONS, [f"the nodes run {first_few(earlier)}"], hint)
    return _step(earlier[0], target, finalized, _follows(target, earlier[0], sites))


def _step(source: Release, target: Release, finalized: Series, follows: str) -> PreflightResult:
    if source.series == target.series or finalized.name in {target.series, follows}:
        return passed(Check.VERSIONS, f"{source} to {target}; the cluster is finalized at {finalized.name}")
    if follows == source.series:
        fault = (
            f"a rolling upgrade to {target} must start from {follows}, but this cluster is finalized at "
            f"{finalized.name}"
        )
        return failed(Check.VERSIONS, [fault], "finish the previous upgrade with `dwctl upgrade finalize`")
    between = follows or f"the release after {source.series}"
    fault = f"{source} to {target} skips a version"
    hint = f"upgrade to {between} and finalize first, or stop the whole cluster (`dwctl help upgrade-by-hand`)"
    return failed(Check.VERSIONS, [fault], hint)


def _follows(target: Release, source: Release, sites: Sequence[NodeInspection]) -> str:
    """Returns the series before the target's. Where no binary can be asked, the numbers have to tell."""
    told = (one.fitness.series for one in sites if one.fitness)
    if known := next((one for one in (*SERIES, *told) if one.name == target.series), None):
        return known.follows
    successors = {(source.major, source.minor + 1), (source.major + 1, 0)}
    return source.series if (target.major, target.minor) in successors else ""


def installed(target: Release, sites: Sequence[NodeInspection]) -> PreflightResult:
    """A node that was switched by hand must still have the earlier release, or it has no way back."""
    if silent := [one for one in sites if one.silence and not one.installation]:
        fault = f"cannot inspect {first_few(one.node for one in silent)}: {silent[0].silence}"
        return failed(Check.INSTALLED, [fault], "slots require `dwd slot run` on every node; see also --method")
    seen = {one.node: one.installation for one in sites if one.installation}
    for release in (target, *sorted({one.active for one in seen.values()} - {target})):
        if lacking := [node for node, one in seen.items() if release not in one.installed]:
            fault = f"{release} is not installed on {first_few(lacking)}"
            return failed(Check.INSTALLED, [fault], "run `dwd slot install` there")
    if len(seen) < len(sites):
        return passed(Check.INSTALLED, f"not checked: this method fetches {target} when it switches a node")
    return passed(Check.INSTALLED, f"every node has {target} and the release to roll back to")


def configuration(target: Release, sites: Sequence[NodeInspection]) -> PreflightResult:
    if faults := list(_faults(sites)):
        return failed(
            Check.CONFIGURATION, faults, f"fix the problem on that node; run `dwd check-config` of {target} for details"
        )
    if unasked := [one.node for one in sites if one.fitness is None]:
        return passed(Check.CONFIGURATION, f"not checked: could not run {target} on {first_few(unasked)}")
    return passed(Check.CONFIGURATION, f"{target} accepts the settings, ports and data of every node")


def _faults(sites: Sequence[NodeInspection]) -> Iterator[str]:
    for one in sites:
        if one.silence and one.installation:  # the others block `installed`
            yield f"could not check {one.node}: {one.silence}"
        yield from (f"{one.node}: {fault}" for fault in (one.fitness.faults if one.fitness else ()))
