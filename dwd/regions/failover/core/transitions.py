"""The changes that failovers make to a region's state in the federation config.

    ACTIVE --begin--> DRAINING --switch, cancel, reopen--> ACTIVE
    any    --fence--> FENCED   --readmit-----------------> ACTIVE

A DRAINING or FENCED region is closed to writes. The config also holds a record of each recent failover.

Invariants:

* It is safe to apply a transition twice or late. The failover's record shows whether the transition is still needed.
* A failover's source region is closed while its record is RUNNING. At most one record is RUNNING.
* At least one region always accepts writes.
"""

from dataclasses import replace

from dwd.base.errors import Conflict, InvalidArgument, SafetyRefused
from dwd.base.failovers import Failover, FailoverKind, Outcome, Risk
from dwd.base.regions import FederationConfig, Region, RegionState
from dwd.base.units import format_duration
from dwd.regions.failover.core.reports import UNOBSERVED_MS, Arrears

RECORDS_MAX = 50
AUTOMATIC_EVERY_MS = 3_600_000
AUTOMATIC_SECONDS_MIN = 10
AUTOMATIC_MEMBERS_MIN = 3
LAG_LIMIT_SECONDS_MIN = 30
"""The lowest lag limit. It leaves a few seconds of lag on top of `UNOBSERVED_MS`."""


def find_failover(charter: FederationConfig, name: str) -> Failover | None:
    """Returns the failover record with this name, if the federation config still has it."""
    return next((record for record in charter.failovers if record.name == name), None)


def begin(charter: FederationConfig, record: Failover) -> FederationConfig:
    """Starts a planned failover by closing the source to writes. Raises Conflict."""
    if find_failover(charter, record.name) is not None:
        return charter
    for existing in charter.failovers:
        if existing.outcome is Outcome.RUNNING:
            hint = (
                "wait for it, or cancel it with "
                f"`dwctl region undrain {charter.region_by_number(existing.source).name}`"
            )
            raise Conflict("failover.under_way", f"failover {existing.name} is in progress", hint=hint)
    source = _require_active(charter, record.source)
    _require_target(charter, record.target)
    return _store_record(_update_regions(charter, replace(source, state=RegionState.DRAINING)), record)


def switch_clients(charter: FederationConfig, name: str) -> FederationConfig:
    """Redirects clients to the target, which must have all of the source's writes. Raises Conflict."""
    record = require_not_canceled(charter, name)
    if record.outcome is Outcome.DONE:
        return charter
    state = RegionState.DRAINING if record.manner is FailoverKind.DRAIN else RegionState.ACTIVE
    charter = _update_regions(charter, replace(charter.region_by_number(record.source), state=state))
    return _store_record(_redirect_clients(charter, record), replace(record, outcome=Outcome.DONE, risk=Risk()))


def require_not_canceled(charter: FederationConfig, name: str) -> Failover:
    """Returns the failover's record. Raises Conflict if it was canceled or no longer exists."""
    record = find_failover(charter, name)
    if record is None or record.outcome is Outcome.CANCELLED:
        raise Conflict("failover.cancelled", f"failover {name} was cancelled", hint="see `dwctl failover history`")
    return record


def cancel(charter: FederationConfig, record: Failover) -> FederationConfig:
    """Cancels a failover and reopens its source, unless the clients have already been switched.

    A failover that has not started is recorded as canceled, so that it can never start.
    """
    existing = find_failover(charter, record.name)
    if existing is not None:
        if existing.outcome is not Outcome.RUNNING:
            return charter
        charter = _update_regions(charter, replace(charter.region_by_number(existing.source), state=RegionState.ACTIVE))
    return _store_record(charter, replace(existing or record, outcome=Outcome.CANCELLED))


def fence(charter: FederationConfig, record: Failover, *, opening: bool = False) -> FederationConfig:
    """Fences the source region: closes it to writes, increments its epoch, and sends its clients to the target.

    If `opening` is true, a target that is closed, paused or still receiving its initial data is opened too. This is
    the way to recover when the last open region is lost. Raises Conflict.
    """
    if find_failover(charter, record.name) is not None:
        return charter
    charter = _cancel_failovers(charter, record.source)
    source = charter.region_by_number(record.source)
    if source.witness or source.state in {RegionState.FENCED, RegionState.REMOVED}:
        raise _make_wrong_state_error(source)
    target = charter.region_by_number(record.target)
    if opening and target.state in {RegionState.PAUSED, RegionState.DRAINING, RegionState.FENCED}:
        charter = _update_regions(_cancel_failovers(charter, target.number), replace(target, state=RegionState.ACTIVE))
    if opening:
        charter = mark_seeded(charter, record.target)
    _require_target(charter, record.target)
    charter = _update_regions(charter, replace(source, state=RegionState.FENCED, epoch=source.epoch + 1))
    return _store_record(_redirect_clients(charter, record), replace(record, outcome=Outcome.DONE))


def set_auto_failover(charter: FederationConfig, seconds: int) -> FederationConfig:
    """Sets the downtime before an automatic failover, or disables it with 0. Raises InvalidArgument, Conflict."""
    if 0 < seconds < AUTOMATIC_SECONDS_MIN:
        raise InvalidArgument("failover.too_eager", f"a region must be down for at least {AUTOMATIC_SECONDS_MIN} s")
    if seconds and len(charter.members()) < AUTOMATIC_MEMBERS_MIN:
        message = "two regions cannot form a majority if one is lost"
        raise Conflict("failover.too_few", message, hint="add a third region: `dwctl region invite NAME --witness`")
    return replace(charter, auto_failover_seconds=seconds)


def set_lag_limit(charter: FederationConfig, seconds: int) -> FederationConfig:
    """Sets how many seconds of writes an automatic failover may lose. 0 removes the limit. Raises InvalidArgument."""
    if 0 < seconds < LAG_LIMIT_SECONDS_MIN:
        raise InvalidArgument(
            "failover.lag_limit_too_low",
            f"the limit on lag must be at least {LAG_LIMIT_SECONDS_MIN} s: even without a backlog, a region can accept "
            f"writes for {UNOBSERVED_MS // 1000} s after it has last measured its lag",
            hint="to lose no write, use `dwctl geo bucket NAME --consistency quorum`",
        )
    return replace(charter, auto_failover_lag_seconds_max=seconds)


def may_auto_fail_over(charter: FederationConfig, now_unix_ms: int) -> bool:
    """Returns whether automatic failover is on, and has not happened in the last hour."""
    return charter.auto_failover_seconds > 0 and not compute_cooldown_ms(charter, now_unix_ms)


def compute_cooldown_ms(charter: FederationConfig, now_unix_ms: int) -> int:
    """Returns the milliseconds until another automatic failover is allowed, under the limit of one per hour."""
    starts = [record.began_unix_ms for record in charter.failovers if record.manner is FailoverKind.AUTOMATIC]
    return max(0, max(starts) + AUTOMATIC_EVERY_MS - now_unix_ms) if starts and charter.auto_failover_seconds else 0


def describe_cooldown(charter: FederationConfig, now_unix_ms: int) -> str:
    """Describes the remaining wait under the limit of one automatic failover per hour. Returns "" if there is none."""
    if not (hold_ms := compute_cooldown_ms(charter, now_unix_ms)):
        return ""
    return f"automatic failover is held back for {format_duration(hold_ms / 1000)} by the limit of one an hour"


def record_rto(charter: FederationConfig, name: str, now_unix_ms: int) -> FederationConfig:
    """Records the RTO of a failover that has just taken effect, unless it is already set. Raises Conflict."""
    record = require_not_canceled(charter, name)
    if record.rto_ms is not None:
        return charter
    return _store_record(charter, replace(record, rto_ms=record.silent_ms + max(0, now_unix_ms - record.began_unix_ms)))


def measure_data_loss(record: Failover, unsent: Arrears, now_unix_ms: int) -> Risk:
    """Returns the data loss that a fenced region's unreplicated changes represent.

    The RPO covers at least the time span of those changes, because the region may have accepted writes long after it
    was last reached.
    """
    until_lost_ms = record.began_unix_ms - record.silent_ms - (now_unix_ms - unsent.age_ms)
    rpo_ms = max(until_lost_ms, unsent.span_ms, 1) if unsent.operations else 0
    return Risk(operations=unsent.operations, bytes=unsent.bytes, rpo_ms=rpo_ms, is_measured=True)


def record_data_loss(charter: FederationConfig, name: str, risk: Risk) -> FederationConfig:
    """Replaces a failover's estimated data loss with the first measurement from its source."""
    record = find_failover(charter, name)
    return charter if record is None or record.is_risk_known else _store_record(charter, replace(record, risk=risk))


def readmit(charter: FederationConfig, proven: Region, now_unix_ms: int) -> FederationConfig:
    """Reopens a fenced region, without moving its clients back.

    The caller must have verified that replication has caught up in both directions. `proven` is the region as it was
    during that check. Nothing changes if the region's epoch shows that it was fenced again since then.
    """
    region = charter.region_by_number(proven.number)
    if (region.state, region.epoch) != (RegionState.FENCED, proven.epoch):
        return charter
    for record in [past for past in charter.failovers if (past.source, past.outcome) == (region.number, Outcome.DONE)][
        -1:
    ]:
        charter = _store_record(charter, replace(record, returned_unix_ms=now_unix_ms))
    return _update_regions(charter, replace(region, state=RegionState.ACTIVE))


def mark_seeded(charter: FederationConfig, number: int) -> FederationConfig:
    """Records that a new region has its initial copy of the data, so that clients can be sent to it."""
    return _update_regions(charter, replace(charter.region_by_number(number), seeding=False))


def reopen(charter: FederationConfig, name: str) -> FederationConfig:
    """Reopens a draining region, and cancels the failover that closed it. Raises NotFound or Conflict."""
    region = charter.region_by_name(name)
    if region.state is RegionState.ACTIVE:
        return charter
    if region.state is not RegionState.DRAINING:
        raise _make_wrong_state_error(region)
    return _update_regions(_cancel_failovers(charter, region.number), replace(region, state=RegionState.ACTIVE))


def remove(charter: FederationConfig, number: int) -> FederationConfig:
    """Removes a region permanently. Raises SafetyRefused if it is the last one that accepts writes."""
    charter = _cancel_failovers(charter, number)
    region = charter.region_by_number(number)
    if not charter.rank_failover_targets(region):
        raise SafetyRefused(
            "failover.last_region",
            f"{region.name} is the only region that accepts writes",
            hint="see `dwctl region health`",
        )
    orphans = (replace(member, successor=0) for member in charter.regions if member.successor == number)
    return _update_regions(charter, *orphans, replace(region, state=RegionState.REMOVED))


def _redirect_clients(config: FederationConfig, record: Failover) -> FederationConfig:
    if record.manner is not FailoverKind.BACK:
        moved = (region for region in config.regions if record.source in {region.number, region.successor})
        config = _update_regions(config, *(replace(region, successor=record.target) for region in moved))
    return _update_regions(config, replace(config.region_by_number(record.target), successor=0))


def _cancel_failovers(config: FederationConfig, region: int) -> FederationConfig:
    for record in config.failovers:
        if region in {record.source, record.target}:
            config = cancel(config, record)
    return config


def _require_active(config: FederationConfig, number: int) -> Region:
    region = config.region_by_number(number)
    if region.witness or region.state is not RegionState.ACTIVE:
        raise _make_wrong_state_error(region)
    return region


def _require_target(config: FederationConfig, number: int) -> None:
    region = _require_active(config, number)
    if region.seeding:
        hint = "run `dwctl region seed` in that region to follow the progress"
        raise Conflict("failover.state", f"region {region.name} is still being seeded", hint=hint)


def _make_wrong_state_error(region: Region) -> Conflict:
    hint = {
        RegionState.PAUSED: f"run `dwctl region resume {region.name}` first",
        RegionState.DRAINING: f"run `dwctl region undrain {region.name}` to reopen it",
        RegionState.FENCED: "it reopens once it is back and has caught up; run `dwctl region health --watch`",
    }.get(region.state, "specify a region that stores objects")
    state = "a witness" if region.witness else region.state.name.lower()
    return Conflict("failover.state", f"region {region.name} is {state}", hint=hint)


def _update_regions(config: FederationConfig, *changed: Region) -> FederationConfig:
    return replace(config, regions=tuple({region.number: region for region in (*config.regions, *changed)}.values()))


def _store_record(config: FederationConfig, record: Failover) -> FederationConfig:
    """Adds or replaces a record.

    Over the limit, it drops the oldest record, but never a running failover or the last automatic failover.
    """
    records = list({entry.name: entry for entry in (*config.failovers, record)}.values())
    if len(records) > RECORDS_MAX:
        needed = [entry for entry in records if entry.manner is FailoverKind.AUTOMATIC][-1:]
        records.remove(next(entry for entry in records if entry.outcome is not Outcome.RUNNING and entry not in needed))
    return replace(config, failovers=tuple(records))
