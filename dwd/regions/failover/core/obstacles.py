"""Finds obstacles to a failover in the regions' state, replication backlog and free capacity.

Differences in configuration are found by `differences.py`.
"""

from collections.abc import Iterator

from dwd.base.regions import FederationConfig, RegionState
from dwd.base.units import counted, format_bytes, format_duration
from dwd.regions.failover.core import transitions
from dwd.regions.failover.core.differences import build_no_channel_finding
from dwd.regions.failover.core.facts import RegionFacts
from dwd.regions.failover.core.health_matrix import LAG_MS_MAX
from dwd.regions.failover.core.inventory import CHANNELS, Direction, Finding, Inventory
from dwd.regions.failover.core.reports import UNOBSERVED_MS, Arrears
from dwd.regions.settings import WHEN_CUT_OFF, WhenCutOff

AUTOMATIC = "automatic_failover"
FREE_SHARE_MIN = 0.1
_REOPENING_COMMANDS = {
    RegionState.PAUSED: "dwctl region resume {}",
    RegionState.DRAINING: "dwctl region undrain {}",
    RegionState.FENCED: "dwctl wait region/{}=active",
}


def find_replication_obstacles(direction: Direction, backlog: Arrears) -> Iterator[Finding]:
    source, target = direction.source.name, direction.target.name
    if command := _REOPENING_COMMANDS.get(direction.target.state):
        yield direction.report("state", f"{target} is {direction.target.state.name.lower()}", command.format(target))
    if direction.target.seeding:
        yield direction.report("state", f"{target} is still being seeded", "dwctl region seed")
    if backlog.parked:
        problem = f"{target} has rejected {counted(backlog.parked, 'change')} of {source}"
        problem += ", as last counted" if backlog.is_estimate else ""
        command = "dwctl geo dead-letters retry # after fixing the causes in `dwctl geo dead-letters list`"
        yield direction.report("refused_changes", problem, command, run_in=source)
    elif backlog.age_ms > LAG_MS_MAX:
        problem = f"{target} is {backlog.qualify(format_duration(backlog.age_ms / 1000))} behind {source}"
        yield direction.report("lag", problem, "dwctl geo status # shows the cause", run_in=source)


def find_unknown_changes(direction: Direction, source: RegionFacts, target: RegionFacts) -> Iterator[Finding]:
    """Yields a finding if the target may lack changes that no backlog shows."""
    names, command = (direction.source.name, direction.target.name), "dwctl geo status # shows the cause"
    if not source.are_backlogs_complete:
        problem = f"{names[0]} could not count the unreplicated changes of every bucket"
        yield direction.report("lag", problem, command, run_in=names[0])
    if source.accounts_digest != target.accounts_digest:
        problem = f"users, access keys or bucket settings differ between {' and '.join(sorted(names))}"
        yield direction.report("accounts", problem, command, run_in=names[0])


def find_capacity_obstacles(
    direction: Direction, source: Inventory | None, target: Inventory, backlog: Arrears
) -> Iterator[Finding]:
    """Yields a finding if the target lacks space for the backlog and for further writes."""
    name, command = direction.target.name, "dwctl node join-token # then add a node with it"
    if target.total_bytes is None:
        yield direction.report("capacity", f"too few devices of {name} report their space", "dwctl doctor")
        return
    free = f"{name} has {format_bytes(target.free_bytes)} free"
    if target.free_bytes - backlog.bytes <= target.total_bytes * FREE_SHARE_MIN:
        pending = backlog.qualify(format_bytes(backlog.bytes))
        problem = f"{free} of {format_bytes(target.total_bytes)}, and {pending} still to receive"
        yield direction.report("capacity", problem, command)
    elif source is not None and 2 * target.free_bytes < source.free_bytes:
        problem = f"{free}, but {direction.source.name} has {format_bytes(source.free_bytes)}"
        yield direction.report("capacity", problem, command, warn=False)


def find_lag_limit_obstacles(
    direction: Direction, config: FederationConfig, lag_ms: int | None, facts: RegionFacts | None
) -> Iterator[Finding]:
    """Yields a finding if the present lag would prevent an automatic failover, or the source can exceed the limit.

    `lag_ms` is None if the source has not reported its backlog and the age of its scan. That also prevents a failover.
    """
    source, limit = direction.source.name, config.auto_failover_lag_seconds_max
    if not (config.auto_failover_seconds and limit):
        return
    if lag_ms is None:
        problem = f"{source} may not be failed over automatically: it has not reported its lag under the limit"
        yield direction.report(AUTOMATIC, problem, "dwctl region health # the first report takes a few seconds")
    elif (at_risk_ms := lag_ms + UNOBSERVED_MS) > limit * 1000:
        problem = (
            f"{source} may not be failed over automatically: {direction.target.name} could lack the last "
            f"{format_duration(at_risk_ms / 1000)} of its writes, and the limit is {format_duration(limit)}"
        )
        yield direction.report(AUTOMATIC, problem, "dwctl geo status # shows the cause", run_in=source)
    if facts and facts.when_cut_off == WhenCutOff.SERVE and len(config.members()) >= transitions.AUTOMATIC_MEMBERS_MIN:
        problem = f"{source} keeps serving when it is cut off, so the limit on lag does not bound its lost writes"
        command = f"dwctl settings set {WHEN_CUT_OFF.name} {WhenCutOff.REFUSE_WRITES}"
        yield direction.report(AUTOMATIC, problem, command, run_in=source)


def find_auto_failover_issues(
    direction: Direction, config: FederationConfig, target: Inventory | None, now_unix_ms: int
) -> Iterator[Finding]:
    """Yields the problems that affect automatic failover, if it is turned on."""
    if not config.auto_failover_seconds:
        return
    if target is not None and target.sections.get(CHANNELS) == {}:
        yield build_no_channel_finding(direction)
    if len(config.members()) < transitions.AUTOMATIC_MEMBERS_MIN:
        problem = "automatic failover is on, but one of two regions is no majority"
        yield direction.report(AUTOMATIC, problem, "dwctl region invite NAME --witness")
    if direction.source.takes_writes and (hold := transitions.describe_cooldown(config, now_unix_ms)):
        command = f"dwctl failover region {direction.source.name} --unplanned # only if it is lost meanwhile"
        yield direction.report(AUTOMATIC, hold, command)
