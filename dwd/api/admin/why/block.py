"""Explains a block: which fragments are unavailable, and what their repair waits for."""

from collections.abc import Iterator

from dwd.api.admin.snapshot import ClusterSnapshot
from dwd.api.admin.why.explanation import Explanation, Reason
from dwd.base import subjects
from dwd.base.frozen import frozen
from dwd.base.units import counted, format_duration
from dwd.blocks.healing.core.needs import BlockNeeds, Cause

SERVING = frozenset({"active", "draining", "full", "read_only"})
"""States of devices whose fragments can be read."""
_REPAIRS = {
    Cause.MISSING: "repair to rebuild a missing fragment",
    Cause.DEAD: "repair to rebuild a fragment from a dead device",
    Cause.LOAN: "repair to move a fragment back from its handoff device",
    Cause.WEAKER: "repair to re-encode it, because too few devices were up when it was written",
    Cause.MOVE: "rebalancing to move a fragment to its location in the newest layout",
}


@frozen
class BlockSnapshot:
    """A block's metadata. `devices` are the devices that hold its fragments. `verdict` says what repair it needs.

    `verdict` is None if the block is stored on an external S3 server. It is also None if this node has not yet received
    the layout that maps the block to its devices.
    """

    id: str
    place: str
    shard: int
    profile: str
    devices: tuple[str, ...] = ()
    verdict: BlockNeeds | None = None
    fragments_needed: int = 0

    def is_readable(self, snapshot: ClusterSnapshot) -> bool:
        serving = {device.id for device in snapshot.devices if device.state in SERVING}
        return sum(device in serving for device in self.devices) >= self.fragments_needed


def explain(snapshot: ClusterSnapshot, block: BlockSnapshot) -> Explanation:
    return Explanation(
        id=block.id,
        what="block",
        standing=f"of {block.place} in shard {block.shard}, {block.profile}; {status_of(snapshot, block)}",
        reasons=tuple(list_wait_reasons(snapshot, block)),
        subjects=(subjects.group(block.shard), *list_unavailable_nodes(snapshot, block)),
    )


def status_of(snapshot: ClusterSnapshot, block: BlockSnapshot) -> str:
    assessment = block.verdict
    if assessment is None:
        return "not evaluated on this node"
    if not block.is_readable(snapshot):
        return "currently unreadable"
    if assessment.degraded or list_unavailable_nodes(snapshot, block):
        return "readable but degraded"
    return "whole"


def list_unavailable_nodes(snapshot: ClusterSnapshot, block: BlockSnapshot) -> tuple[str, ...]:
    """Returns the nodes that hold the block's unavailable fragments, as tags for looking up cluster events."""
    unavailable = (device for device in snapshot.devices if device.id in block.devices and device.state not in SERVING)
    return tuple(dict.fromkeys(subjects.node(device.node_name) for device in unavailable))


def list_wait_reasons(snapshot: ClusterSnapshot, block: BlockSnapshot) -> Iterator[Reason]:
    """Yields what the block waits for."""
    about = "the block"
    for device in snapshot.devices:
        if device.id in block.devices and device.state not in SERVING:
            blocker = f"device {device.id[:8]} on {device.node_name}, which is {device.state.replace('_', ' ')}"
            yield Reason(about=about, waits_for=blocker, next=f"dwctl why {device.id[:8]}")
    assessment = block.verdict
    deferred = next((deferred for deferred in snapshot.parked if deferred.block == block.id), None)
    if deferred is not None:
        retry_delay = format_duration(deferred.again_seconds)
        blocker = (
            f"repair, which failed {counted(deferred.tries, 'time')} and retries in {retry_delay}: {deferred.reason}"
        )
        yield Reason(about=about, waits_for=blocker, next=f"dwctl heal retry {block.id}")
    elif assessment is None or not block.is_readable(snapshot):
        return
    elif assessment.cause is not None:
        yield Reason(about=about, waits_for=_REPAIRS[assessment.cause], next="dwctl heal status")
    elif assessment.stranded or (assessment.degraded and not list_unavailable_nodes(snapshot, block)):
        blocker = "a writable device that has no other fragment of the block"
        yield Reason(about=about, waits_for=blocker, next="add a device or a node, or start the ones that are down")
