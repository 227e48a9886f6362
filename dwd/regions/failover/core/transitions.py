"""The state transitions that failovers make in the federation config.

    ACTIVE --begin--> DRAINING --switch, cancel, reopen--> ACTIVE
    any    --fence--> FENCED   --readmit-----------------> ACTIVE

Invariants:
* each transition may be applied twice or late: the record of its failover says whether it is still due;
* a source is closed for as long as its record is RUNNING, and at most one record is;
* some region always takes writes.
"""

from __future__ import annotations

from dataclasses import replace

from dwd.base.errors import Conflict, InvalidArgument, SafetyRefused
from dwd.base.failovers import Failover, FailoverKind, Outcome, Risk
from dwd.base.regions import FederationConfig, Region, RegionState
from dwd.base.units import format_duration
from dwd.regions.failover.core.reports import Arrears

RECORDS_MAX = 50
AUTOMATIC_EVERY_MS = 3_600_000
AUTOMATIC_SECONDS_MIN = 10
AUTOMATIC_MEMBERS_MIN = 3


def record_of(charter: FederationConfig, name: str) -> Failover | None:
    """Returns the record of that name, while it is kept."""
    return next((one for one in charter.failovers if one.name == name), None)


def begin(charter: FederationConfig, record: Failover) -> FederationConfig:
    """Closes the source. Raises Conflict."""
    if record_of(charter, record.name) is not None:
        return charter
    for other in charter.failovers:
        if other.outcome is Outcome.RUNNING:
            hint = f"wait for it, or cancel it with `dwctl region undrain {charter.numbered(other.source).name}`"
            raise Conflict("failover.under_way", f"failover {other.name} is in progress", hint=hint)
    source = _active(charter, record.source)
    _require_target(charter, record.target)
    return _noted(_with(charter, replace(source, state=RegionState.DRAINING)), record)


def switch(charter: FederationConfig, name: str) -> FederationConfig:
    """Sends the clients to the target, which has all that the source took. Raises Conflict."""
    record = require_wanted(charter, name)
    if record.outcome is Outcome.DONE:
        return charter
    state = RegionState.DRAINING if record.manner is FailoverKind.DRAIN else RegionState.ACTIVE
    charter = _with(charter, replace(charter.numbered(record.source), state=state))
    return _noted(_redirected(charter, record), replace(record, outcome=Outcome.DONE, risk=Risk()))


def require_wanted(charter: FederationConfig, name: str) -> Failover:
    """Returns the record. Raises Conflict where something else has ended that failover."""
    record = record_of(charter, name)
    if record is None or record.outcome is Outcome.CANCELLED:
        raise Conflict("failover.cancelled", f"failover {name} was cancelled", hint="see `dwctl failover history`")
    return record


def cancel(charter: FederationConfig, record: Failover) -> FederationConfig:
    """Opens the source again, unless the switch was made. One that has not begun is noted, so that it never does."""
    known = record_of(charter, record.name)
    if known is not None:
        if known.outcome is not Outcome.RUNNING:
            return charter
        charter = _with(charter, replace(charter.numbered(known.source), state=RegionState.ACTIVE))
    return _noted(charter, replace(known or record, outcome=Outcome.CANCELLED))


def fence(charter: FederationConfig, record: Failover, *, opening: bool = False) -> FederationConfig:
    """Raises the source's epoch, and sends its clients to the target. Raises Conflict.

    With `opening`, a closed or seeding target is opened: nothing else can do that once the last open region is lost.
    """
    if record_of(charter, record.name) is not None:
        return charter
    charter = _called_off(charter, record.source)
    source = charter.numbered(record.source)
    if source.witness or source.state in {RegionState.FENCED, RegionState.REMOVED}:
        raise _wrong_state(source)
    target = charter.numbered(record.target)
    if opening and target.state in {RegionState.DRAINING, RegionState.FENCED}:
        charter = _with(_called_off(charter, target.number), replace(target, state=RegionState.ACTIVE))
    if opening:
        charter = seeded(charter, record.target)
    _require_target(charter, record.target)
    charter = _with(charter, replace(source, state=RegionState.FENCED, epoch=source.epoch + 1))
    return _noted(_redirected(charter, record), replace(record, outcome=Outcome.DONE))


def automate(charter: FederationConfig, seconds: int) -> FederationConfig:
    """Sets after how much silence a region is failed over; 0: never. Raises InvalidArgument, Conflict."""
    if 0 < seconds < AUTOMATIC_SECONDS_MIN:
        raise InvalidArgument("failover.too_eager", f"a region must be down for at least {AUTOMATIC_SECONDS_MIN} s")
    if seconds and len(charter.members()) < AUTOMATIC_MEMBERS_MIN:
        message = "two regions cannot form a majority if one is lost"
        raise Conflict("failover.too_few", message, hint="add a third region: `dwctl region invite NAME --witness`")
    return replace(charter, auto_failover_seconds=seconds)


def may_fence_unasked(charter: FederationConfig, now_unix_ms: int) -> bool:
    """Returns whether automatic failover is on, and has not happened in the last hour."""
    return charter.auto_failover_seconds > 0 and not compute_hold_ms(charter, now_unix_ms)


def compute_hold_ms(charter: FederationConfig, now_unix_ms: int) -> int:
    """Returns for how much longer the hourly limit holds back an automatic failover."""
    starts = [record.began_unix_ms for record in charter.failovers if record.manner is FailoverKind.AUTOMATIC]
    return max(0, max(starts) + AUTOMATIC_EVERY_MS - now_unix_ms) if starts and charter.auto_failover_seconds else 0


def describe_hold(charter: FederationConfig, now_unix_ms: int) -> str:
    """Returns that time in words, or nothing if the limit does not apply."""
    if not (hold_ms := compute_hold_ms(charter, now_unix_ms)):
        return ""
    return f"automatic failover is held back for {format_duration(hold_ms / 1000)} by the limit of one an hour"


def measured(charter: FederationConfig, name: str, now_unix_ms: int) -> FederationConfig:
    """Notes that the switch is in force by now. Raises Conflict."""
    record = require_wanted(charter, name)
    if record.rto_ms is not None:
        return charter
    return _noted(charter, replace(record, rto_ms=record.silent_ms + max(0, now_unix_ms - record.began_unix_ms)))


def risk_of(record: Failover, unsent: Arrears, now_unix_ms: int) -> Risk:
    """Returns what a fenced region had not sent. It may have taken writes long after it was last heard."""
    until_lost_ms = record.began_unix_ms - record.silent_ms - (now_unix_ms - unsent.age_ms)
    rpo_ms = max(until_lost_ms, unsent.span_ms, 1) if unsent.operations else 0
    return Risk(operations=unsent.operations, bytes=unsent.bytes, rpo_ms=rpo_ms, is_measured=True)


def corrected(charter: FederationConfig, name: str, risk: Risk) -> FederationConfig:
    """Replaces the estimate of a failover with the first count of its source."""
    record = record_of(charter, name)
    return charter if record is None or record.is_risk_known else _noted(charter, replace(record, risk=risk))


def readmit(charter: FederationConfig, proven: Region, now_unix_ms: int) -> FederationConfig:
    """Opens a fenced region as a secondary. It has caught up both ways under the epoch of `proven`."""
    region = charter.numbered(proven.number)
    if (region.state, region.epoch) != (RegionState.FENCED, proven.epoch):
        return charter
    for record in [one for one in charter.failovers if (one.source, one.outcome) == (region.number, Outcome.DONE)][-1:]:
        charter = _noted(charter, replace(record, returned_unix_ms=now_unix_ms))
    return _with(charter, replace(region, state=RegionState.ACTIVE))


def seeded(charter: FederationConfig, number: int) -> FederationConfig:
    """Lets clients be sent to a new region."""
    return _with(charter, replace(charter.numbered(number), seeding=False))


def reopen(charter: FederationConfig, name: str) -> FederationConfig:
    """Opens a draining region, and calls off what closed it. Raises NotFound, Conflict."""
    region = charter.named(name)
    if region.state is RegionState.ACTIVE:
        return charter
    if region.state is not RegionState.DRAINING:
        raise _wrong_state(region)
    return _with(_called_off(charter, region.number), replace(region, state=RegionState.ACTIVE))


def remove(charter: FederationConfig, number: int) -> FederationConfig:
    """Takes a region out for good. Raises SafetyRefused for the last one that takes writes."""
    charter = _called_off(charter, number)
    region = charter.numbered(number)
    if not charter.stand_ins(region):
        raise SafetyRefused(
            "failover.last_region",
            f"{region.name} is the only region that accepts writes",
            hint="see `dwctl region health`",
        )
    orphans = (replace(one, successor=0) for one in charter.regions if one.successor == number)
    return _with(charter, *orphans, replace(region, state=RegionState.REMOVED))


def _redirected(charter: FederationConfig, record: Failover) -> FederationConfig:
    if record.manner is not FailoverKind.BACK:
        moved = (one for one in charter.regions if record.source in {one.number, one.successor})
        charter = _with(charter, *(replace(one, successor=record.target) for one in moved))
    return _with(charter, replace(charter.numbered(record.target), successor=0))


def _called_off(charter: FederationConfig, region: int) -> FederationConfig:
    for record in charter.failovers:
        if region in {record.source, record.target}:
            charter = cancel(charter, record)
    return charter


def _active(charter: FederationConfig, number: int) -> Region:
    region = charter.numbered(number)
    if region.witness or region.state is not RegionState.ACTIVE:
        raise _wrong_state(region)
    return region


def _require_target(charter: FederationConfig, number: int) -> None:
    region = _active(charter, number)
    if region.seeding:
        hint = "run `dwctl region seed` in that region to follow the progress"
        raise Conflict("failover.state", f"region {region.name} is still being seeded", hint=hint)


def _wrong_state(region: Region) -> Conflict:
    hint = {
        RegionState.PAUSED: f"run `dwctl region resume {region.name}` first",
        RegionState.DRAINING: f"run `dwctl region undrain {region.name}` to reopen it",
        RegionState.FENCED: "it reopens once it is back and has caught up; run `dwctl region health --watch`",
    }.get(region.state, "specify a region that stores objects")
    state = "a witness" if region.witness else region.state.name.lower()
    return Conflict("failover.state", f"region {region.name} is {state}", hint=hint)


def _with(charter: FederationConfig, *changed: Region) -> FederationConfig:
    return replace(charter, regions=tuple({one.number: one for one in (*charter.regions, *changed)}.values()))


def _noted(charter: FederationConfig, record: Failover) -> FederationConfig:
    """Drops the oldest record that no rule needs: neither a running one, nor the last automatic one."""
    records = list({one.name: one for one in (*charter.failovers, record)}.values())
    if len(records) > RECORDS_MAX:
        needed = [one for one in records if one.manner is FailoverKind.AUTOMATIC][-1:]
        records.remove(next(one for one in records if one.outcome is not Outcome.RUNNING and one not in needed))
    return replace(charter, failovers=tuple(records))
