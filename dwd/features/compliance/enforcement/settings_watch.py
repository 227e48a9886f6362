"""Detects settings that were edited directly in this node's database.

The baseline is an authenticated snapshot of the settings. Replaying the later changes from the settings history on the
baseline must give the stored settings. Every node checks this, because a direct edit may affect only one replica. A
node that finds a difference stores a record in the control Raft group, so that the other nodes see it.
"""

from collections.abc import Callable, Collection
from dataclasses import field, replace

from dwd.base.clock import Clock
from dwd.base.formats.compliance import CheckFinding, CheckId, Scope
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, NodeId, Stamp, hex_id, parse_hex_id
from dwd.base.limits import CALL_SECONDS
from dwd.base.settings.keys import split_key
from dwd.base.settings.proposal import Texts
from dwd.base.units import join_first_few
from dwd.features.compliance.enforcement.check_store import STATUSES
from dwd.features.compliance.enforcement.core.baseline import (
    Baseline,
    advance_baseline,
    find_changed_keys,
    make_baseline,
)
from dwd.features.compliance.enforcement.core.switches import is_framework_setting
from dwd.features.compliance.enforcement.floors import find_unmet_floors
from dwd.features.compliance.enforcement.repairs import SettingsRepairs
from dwd.features.compliance.enforcement.verified_records import VerifiedRecords
from dwd.meta.client import MetaClient
from dwd.meta.core.control.lookup import node_name
from dwd.meta.core.control.rows import BucketState, SettingRow
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit
from dwd.meta.records import Records
from dwd.net.keys.keyring import Keyring
from dwd.runtime.worker import Progress

KIND = "compliance.baseline"
BROKEN = "the settings baseline or history was deleted or edited directly"
REPAIRED = "a scan found that the settings were corrupt or edited directly in the database"
_ONE = "settings"


@frozen
class Drift:
    what: str
    violations: dict[str, CheckFinding] = field(default_factory=dict)
    """The violations in the node's own configuration, by check."""


class SettingsWatch:
    """A worker that detects direct database edits of settings.

    `names` lists the settings to watch. The settings table also holds other values, which are ignored.
    """

    name = "compliance.settings"
    idle_seconds = 30.0

    def __init__(
        self,
        *,
        node: NodeId,
        meta: MetaClient,
        clock: Clock,
        ring: Keyring,
        names: Collection[str],
        repairs: SettingsRepairs,
        own_violations: Callable[[], dict[str, CheckFinding]],
    ) -> None:
        self._node, self._meta, self._names = node, meta, names
        self._baselines = VerifiedRecords(KIND, Baseline, meta=meta, clock=clock, ring=ring)
        self._drifts = Records("compliance.drift", Drift, meta=meta, clock=clock)
        self._clock, self._repairs, self._own_violations = clock, repairs, own_violations

    async def work(self) -> Progress:
        """Reports this node's edited settings and violations. The leader also advances the baseline."""
        view = self._meta.view
        if is_sealed := view.has_records(KIND):
            expected, _ = self.look()
            if expected and self._meta.leads(CONTROL_GROUP) and expected != self._baselines.read_cached().get(_ONE):
                await self._baselines.put(_ONE, expected)
        # Violations are told before any framework is enabled, so that its first assessment is right.
        own, nothing = hex_id(self._node), Drift(what="")
        reported = next((record.value for record in self._drifts.read_local(view, own)), nothing)
        drift = Drift(what=self._find_own_drift() if is_sealed else reported.what, violations=self._own_violations())
        if drift != reported:
            await (self._drifts.remove(own) if drift == nothing else self._drifts.put(own, drift))
        return Progress.IDLE

    def violation_elsewhere(self, check: CheckId) -> CheckFinding | None:
        """Returns a violation of the check that another node has reported in its own configuration, or None."""
        topology = self._meta.view.topology()
        for record in self._drifts.read_local(self._meta.view):
            node = NodeId(parse_hex_id(record.name))
            if node != self._node and topology.node(node) and (finding := record.value.violations.get(check)):
                return replace(finding, why=f"{finding.why} ({node_name(topology, node)})")
        return None

    async def save_baseline(self) -> None:
        """Saves the current settings as the baseline, unless a valid one exists."""
        _ = [name async for name, _ in self._baselines.each()]
        if self.look()[0] is None:
            rows, history = self._meta.view.stored_settings()
            await self._baselines.put(_ONE, make_baseline(filter(self._is_watched_setting, rows), history.version))

    async def finish_enabling(self, scope: Scope) -> None:
        """Finishes enabling a compliance framework that another region switched on.

        It saves the first baseline and applies the settings that the framework requires. Raises Conflict if any setting
        changes meanwhile.
        """
        view = self._meta.view
        if not view.has_records(KIND) and not view.has_records(STATUSES):  # else a direct edit removed the baseline
            await self.save_baseline()
        rows, history = view.stored_settings()
        floors = find_unmet_floors(scope, Texts({row.name: row.value for row in rows}))
        if edits := tuple(
            SettingEdit(key=floor.setting.name, value=floor.setting.kind.store(floor.bound)) for floor in floors
        ):
            reason = f"required by {scope.framework.label}"
            change = ChangeSettings(edits=edits, by=self.name, reason=reason, expected=history.version)
            await self._meta.control(change, deadline=self._clock.monotonic() + CALL_SECONDS)

    def look(self) -> tuple[Baseline | None, dict[str, str]]:
        """Returns the pair (expected settings, stored settings). The first is None if it cannot be determined."""
        baseline = self._baselines.read_cached().get(_ONE)
        rows, history = self._meta.view.stored_settings()
        stored = {
            row.name: row.value for row in rows if self._is_watched_setting(row) and not self._is_orphan(row.name)
        }
        return baseline and advance_baseline(baseline, history, self._is_orphan), stored

    def describe_drift(self) -> str:
        """Describes a direct database edit of the settings on any node, or returns an empty string."""
        view = self._meta.view
        topology = view.topology()
        reported = {NodeId(parse_hex_id(record.name)): record.value.what for record in self._drifts.read_local(view)}
        reported[self._node] = self._find_own_drift()
        messages = (
            f"on {node_name(topology, node)}, {what}" for node, what in reported.items() if what and topology.node(node)
        )
        return min(messages, default="")

    def _find_own_drift(self) -> str:
        expected, stored = self.look()
        if expected is None:
            return BROKEN
        keys = find_changed_keys(
            {key: text for key, text in expected.texts().items() if split_key(key)[0] in self._names}, stored
        )
        if keys:
            return f"{join_first_few(keys, 3)} was edited directly in the database"
        return REPAIRED if self._repairs.is_recent() else ""

    def _is_watched_setting(self, row: SettingRow) -> bool:
        return split_key(row.name)[0] in self._names

    def _is_orphan(self, key: str, changed: Stamp | None = None) -> bool:
        """Returns whether a per-node or per-bucket setting refers to a node or bucket that no longer exists.

        A bucket of the same name that was created after `changed` counts as a different bucket. A setting that
        enables a framework for a bucket never counts as orphaned.
        """
        view, (_, scope) = self._meta.view, split_key(key)
        if scope.bucket and is_framework_setting(key):
            return False
        if scope.bucket:
            row = view.bucket(scope.bucket)
            return row is None or row.state is not BucketState.ACTIVE or row.created > (changed or row.created)
        return scope.node is not None and view.topology().node(scope.node) is None
