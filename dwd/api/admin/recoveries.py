"""Records each recovery from a lost Raft quorum: who ordered it, when, and with which plan.

The record is a JSON value in the setting recovery.EPOCH of the control Raft group. EPOCH identifies the recovery, and
has 16 hex digits. The record holds only the plan's hash. Every surviving node keeps the full plan in its recovery.json.
"""

import json

from dwd.base.errors import DwError
from dwd.base.formats.audit.events import CRASH_ACTION, AuditEvent, Kind, Outcome
from dwd.base.frozen import frozen
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, NodeId, group_kind, hex_id, parse_hex_id
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.queries import Topology
from dwd.meta.view import ControlView
from dwd.raft.quorum_loss.plan import RecoveryOrder

PREFIX = "recovery."
SURVIVORS_MAX = 40
"""The most surviving nodes that a recovery record lists. The record must fit in the value of one setting."""


@frozen
class RecoveryRecord:
    epoch: int
    plan: str
    ordered_by: str
    ordered_unix_ms: int
    survivors: tuple[NodeId, ...]
    groups: int
    """The number of groups that were recovered."""
    groups_with_losses: int
    """The number of groups that may have lost acknowledged entries."""


def build_record_command(order: RecoveryOrder) -> SetSetting:
    """Returns the idempotent command that records the recovery in the control group."""
    recovered = [plan for plan in order.plan.groups if plan.chosen]
    document = {
        "plan": order.plan.hash,
        "by": order.ordered_by,
        "at": order.ordered_unix_ms,
        "survivors": [hex_id(node) for node in order.plan.nodes[:SURVIVORS_MAX]],
        "groups": len(recovered),
        "losses": sum(1 for plan in order.plan.groups if plan.losses_possible),
    }
    return SetSetting(name=f"{PREFIX}{hex_id(order.epoch)}", value=json.dumps(document, separators=(",", ":")))


def is_recorded(order: RecoveryOrder, view: ControlView) -> bool:
    """Returns whether the control group has recorded this recovery, or a later one."""
    topology = view.topology_or_none()
    return topology is not None and any(record.epoch >= order.epoch for record in list_recovery_records(topology))


def explain_unchecked_map(order: RecoveryOrder, view: ControlView) -> str:
    """Returns why clients must wait for the recovery `order`, or an empty string.

    If a surviving shard is not in the recovered map, it may be about to replace one that is. Writes to that one would
    be lost. The recovery is recorded only after it has repaired the map.
    """
    if not order.find_installation(CONTROL_GROUP) or (topology := view.topology_or_none()) is None:
        return ""
    if is_recorded(order, view):
        return ""
    kept = {*order.plan.alive, *(installation.group for installation in order.installations)}
    unmapped = kept - {shard.group for shard in topology.shard_map.ranges}
    if all(group_kind(group) != "shard" or topology.shard_map.has_replaced(group) for group in unmapped):
        return ""
    command = f"dwctl cluster recover apply --hash {order.plan.hash}"
    return f"a recovery has yet to check its shard map; if that was interrupted, run `{command}`"


def build_audit_gap_event(order: RecoveryOrder) -> AuditEvent | None:
    """Returns an audit event if the recovery may have lost audit records."""
    plan = next((group_plan for group_plan in order.plan.groups if group_plan.group == AUDIT_GROUP), None)
    if plan is None or (plan.chosen and not plan.losses_possible and plan.committed <= plan.kept):
        return None
    detail = (
        "quorum recovery may have lost the newest audit records; their sequence numbers will be reused"
        if plan.chosen
        else "no replica of the audit log survived, so unarchived records are lost; run `dwctl audit restart`"
    )
    return AuditEvent(
        at_ms=order.ordered_unix_ms,
        kind=Kind.SYSTEM,
        outcome=Outcome.FAILED,
        action=CRASH_ACTION,
        user=order.ordered_by,
        target=f"{PREFIX}{hex_id(order.epoch)}",
        detail=detail,
    )


def list_recovery_records(topology: Topology) -> tuple[RecoveryRecord, ...]:
    """Returns the recorded recoveries, oldest first. Unreadable records are skipped."""
    recoveries = []
    for row in topology.settings:
        if row.name.startswith(PREFIX):
            try:
                document = json.loads(row.value)
                recoveries.append(
                    RecoveryRecord(
                        epoch=parse_hex_id(row.name.removeprefix(PREFIX)),
                        plan=document["plan"],
                        ordered_by=document["by"],
                        ordered_unix_ms=document["at"],
                        survivors=tuple(NodeId(parse_hex_id(node)) for node in document["survivors"]),
                        groups=document["groups"],
                        groups_with_losses=document["losses"],
                    )
                )
            except ValueError, KeyError, TypeError, DwError:
                continue
    return tuple(sorted(recoveries, key=lambda record: record.epoch))
