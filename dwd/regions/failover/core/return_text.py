"""Describes a region's return to service for operators."""

from dwd.base.regions import Federation, RegionState
from dwd.base.units import counted, format_bytes, format_duration
from dwd.regions.failover.core.returns import Phase, Return, Source, estimate_seconds


def describe_return(state: Return, federation: Federation, now_unix_ms: int) -> str:
    """Returns what the region lacks and whether it takes clients, or an empty string if it is current."""
    if state.phase is Phase.CURRENT:
        return ""
    name, is_catching_up = federation.own.name, state.phase is Phase.CATCHING_UP
    sources = [source for source in state.sources if (not source.is_reached if is_catching_up else source.is_owed)]
    lacks = "; ".join(_describe_source(source, federation, now_unix_ms) for source in sources)
    lacks = lacks or "it is asking the other regions what it lacks"
    returned = f"region {name} returned {format_duration(max(0, now_unix_ms - state.began_unix_ms) / 1000)} ago"
    if is_catching_up:
        return (
            f"{returned}, and takes no clients until it has caught up: {lacks}; to serve outdated objects "
            f"instead, run `dwctl region undrain {name} --force` in {name}"
        )
    why = "on an operator's order" if state.phase is Phase.OVERRIDDEN else "because it could not wait any longer"
    return f"{returned}, and takes clients {why}, but may serve outdated objects: {lacks}"


def explain_early_end(state: Return, federation: Federation) -> str:
    """Returns why a return that has just ended leaves the region without some changes, or an empty string."""
    own = federation.own
    if own.seeding or own.state in {RegionState.FENCED, RegionState.REMOVED}:
        why = "being seeded" if own.seeding else own.state.name.lower()
        return f"Region {own.name} stopped catching up because it is {why}, and may still lack changes"
    peers = [federation.charter.region_by_number(number) for number in state.abandoned]
    names = " and ".join(f"{peer.name} ({peer.state.name.lower()})" for peer in peers)
    return names and f"Region {own.name} no longer waits for {names}, and may lack changes from there"


def _describe_source(source: Source, federation: Federation, now_unix_ms: int) -> str:
    peer = federation.charter.region_by_number(source.region)
    if source.count is None:
        unanswered = f"{peer.name} has not said what it has to send"
        return unanswered if source.is_owed or source.silent_unix_ms else f"it is asking {peer.name} for later changes"
    if not (arrears := source.count.arrears).operations:
        return f"its users, keys or buckets differ from those of {peer.name}"
    text = f"it lacks up to {counted(arrears.operations, 'change')} ({format_bytes(arrears.bytes)}) of {peer.name}"
    if source.silent_unix_ms:
        return f"{text}, which does not answer"
    for region in (federation.own, peer):
        if region.state is RegionState.PAUSED:
            return f"{text}, but replication is paused until `dwctl region resume {region.name}`"
    if (seconds := estimate_seconds(source, now_unix_ms)) is None:
        return f"{text}, with no estimate of the time left"
    return f"{text}, with an estimated {format_duration(max(1, round(seconds)))} left"
