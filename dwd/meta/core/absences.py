"""Stores node absences, which are an operator's notices that a node is temporarily out of normal service.

The node may be in maintenance, failed over, or barred from leading Raft groups. Each absence is one row in the settings
table of the control Raft group. Every node caches those settings, so reading an absence needs no query:

    absence.KIND.NODE   {"seconds": 1800, "closed": false, "job": 0, "by": "ann", "reason": "", "asked_ms": ...}

Invariant: an absence's duration counts from the timestamp of the Raft log entry that stored it, not from the requesting
node's clock.
"""

import json
from dataclasses import asdict
from enum import StrEnum

from dwd.base import gates
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, hex_id, parse_hex_id, stamp_ms
from dwd.base.remarks import sanitize_remark
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import SettingRow

PREFIX = "absence."
VERSION = gates.SURVIVAL_GOALS
"""The first control group version in which every node honors absences and survival goals."""
FAILOVER_JOBS = "failover."
"""The name prefix of the job kinds that perform a failover within a region."""
REASON_CHARACTERS_MAX = 100


class AbsenceKind(StrEnum):
    MAINTENANCE = "maintenance"
    """While the node is down, its data is not rebuilt."""
    FAILOVER = "failover"
    """The node leads no group and serves no clients."""
    RELIEF = "relief"
    """The balancer gives the node no group to lead."""


@frozen
class Notice:
    """The details of an absence. `seconds` is None if it is indefinite. `closed` means that clients are now refused.

    `asked_ms` is the time of the request. It only distinguishes two notices that are otherwise equal, so that a command
    to remove the first cannot remove the second.
    """

    seconds: int | None = None
    closed: bool = False
    job: int = 0
    by: str = ""
    reason: str = ""
    asked_ms: int = 0


@frozen
class Absence:
    """An absence as stored in the control group. `stored` is the text of its row."""

    kind: AbsenceKind
    node: NodeId
    notice: Notice
    since_ms: int
    stored: str

    @property
    def until_ms(self) -> int | None:
        return None if self.notice.seconds is None else self.since_ms + 1000 * self.notice.seconds

    def is_active(self, now_ms: int) -> bool:
        return self.until_ms is None or now_ms < self.until_ms

    def removal_command(self) -> SetSetting:
        """Returns the command that removes this notice. It fails if another notice has replaced this one."""
        return SetSetting(name=absence_setting_name(self.kind, self.node), value="", expected=self.stored)


def absence_command(kind: AbsenceKind, node: NodeId, notice: Notice) -> SetSetting:
    """Returns the command that stores the notice, replacing the node's previous one of that kind."""
    return SetSetting(name=absence_setting_name(kind, node), value=json.dumps(asdict(notice), ensure_ascii=False))


def list_absences(topology: Topology, kind: AbsenceKind) -> dict[NodeId, Absence]:
    """Returns all absences of a kind by node, including expired ones. Unreadable rows are skipped."""
    prefix = f"{PREFIX}{kind}."
    parsed = (
        _parse_absence(kind, row, row.name.removeprefix(prefix))
        for row in topology.settings
        if row.name.startswith(prefix)
    )
    return {absence.node: absence for absence in parsed if absence is not None}


def find_nodes_barred_from_leading(topology: Topology, now_ms: int) -> frozenset[NodeId]:
    """Returns the nodes that must not be given leadership now."""
    kinds = (AbsenceKind.FAILOVER, AbsenceKind.RELIEF)
    return frozenset(
        absence.node
        for kind in kinds
        for absence in list_absences(topology, kind).values()
        if absence.is_active(now_ms)
    )


def check_reason(reason: str) -> str:
    """Validates the operator's reason for an absence, and returns its stored form. Raises InvalidArgument."""
    return sanitize_remark(reason, "node.bad_reason", most=REASON_CHARACTERS_MAX)


def absence_setting_name(kind: AbsenceKind, node: NodeId) -> str:
    return f"{PREFIX}{kind}.{hex_id(node)}"


def _parse_absence(kind: AbsenceKind, row: SettingRow, node: str) -> Absence | None:
    try:
        fields = json.loads(row.value)
        notice = Notice(**{name: fields.get(name, default) for name, default in asdict(Notice()).items()})
        return Absence(
            kind=kind, node=NodeId(parse_hex_id(node)), notice=notice, since_ms=stamp_ms(row.changed), stored=row.value
        )
    except ValueError, AttributeError, InvalidArgument:
        return None
