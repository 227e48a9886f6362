"""Defines an upgrade as the control Raft group stores it: its spec, its phase, and the progress of each node.

An upgrade first switches one node, the canary, and observes it for a while (the soak test). The other nodes follow. The
last step, finalization, raises the cluster's active version, which decides which data formats the nodes may use.

Hazard: during an upgrade, both the old and the new release read these stored classes (`dwd.meta.records`). Fields may
be added, but never removed or changed.
"""

from collections.abc import Mapping
from dataclasses import field, replace
from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.base.releases import OLDEST_SERVED_SERIES, THIS_SERIES, Release

SOAK_SECONDS = 600
LEAVE_SECONDS = 5
UPGRADES = "upgrade.run"
"""The type name of the stored records that hold an `Upgrade`."""
ROLL, ROLLBACK, FINALIZE = "upgrade.roll", "upgrade.rollback", "upgrade.finalize"
"""The kinds of the jobs that work on an upgrade."""


class Method(StrEnum):
    """How nodes change their release.

    With SLOTS, each node's supervisor process switches between locally installed releases. With HOOK, a program that
    the operator supplies does it. With KUBERNETES, the image of the StatefulSet is changed.
    """

    SLOTS = "slots"
    HOOK = "hook"
    KUBERNETES = "kubernetes"


class OnFailure(StrEnum):
    """What to do when a node after the canary fails verification. A failed canary is always rolled back."""

    STOP = "stop"
    ROLLBACK = "rollback"


class Phase(StrEnum):
    CANARY = "canary"
    ROLLING = "rolling"
    STOPPED = "stopped"
    """The upgrade waits for an operator to resume it or roll it back."""
    UPGRADED = "upgraded"
    """Every node runs the new release, and a rollback is still possible."""
    FINALIZING = "finalizing"
    FINALIZED = "finalized"
    ROLLING_BACK = "rolling back"
    ROLLED_BACK = "rolled back"


@frozen
class UpgradeSpec:
    """The upgrade that an operator requested."""

    target: str
    """The release, like "1.1.0"."""
    method: Method = Method.SLOTS
    canary: str = ""
    """The name of the node to upgrade first. If it is empty, the plan chooses a node."""
    soak_seconds: int = SOAK_SECONDS
    on_failure: OnFailure = OnFailure.STOP
    auto_finalize_seconds: int | None = None
    waived: tuple[str, ...] = ()
    """The names of the pre-flight checks whose failure does not block the upgrade."""
    at_once: int | None = None
    """The maximum number of nodes that are down together. The buckets' failure tolerance may allow fewer."""
    leave_seconds: int = LEAVE_SECONDS
    """How long load balancers get to notice that a node is about to stop."""


@frozen
class PreflightResult:
    """The outcome of one pre-flight check."""

    check: str
    """A stable name, like "backups"."""
    passed: bool
    text: str
    hint: str = ""
    waivable: bool = False


@frozen
class Upgrade:
    """One upgrade, from its start until it is finalized or rolled back."""

    number: int
    order: UpgradeSpec
    source: str
    """The release that the nodes ran before, and that a rollback brings back."""
    phase: Phase
    job: int = 0
    """The ID of the current or most recent job of this upgrade."""
    by: str = ""
    started_unix_ms: int = 0
    phase_unix_ms: int = 0
    """When the upgrade entered its current phase."""
    reason: str = ""
    """Why the upgrade stopped or was rolled back."""
    canary: str = ""
    soaked: str = ""
    """A summary of the canary's soak test. It is empty until the canary has passed."""
    going_back: bool = False
    """True once a rollback has begun. Resuming a stopped upgrade then continues the rollback."""
    lowering: bool = False
    """True while a rollback after finalization still has to lower the active version."""
    judged_since: int = 0
    """The start of the period in which the upgrade monitors the SLOs: a whole minute, in Unix seconds."""
    auto_finalize_job: int = 0
    auto_finalize_refusal: str = ""
    """Why the automatic finalize job could not start on the last attempt."""

    @property
    def is_patch(self) -> bool:
        """True if the upgrade changes only the patch number, as in 1.2.0 to 1.2.1. It then needs no finalization."""
        return Release.parse(self.source).series == Release.parse(self.order.target).series

    @property
    def began_before_served(self) -> bool:
        """True if the release that the nodes ran before can never run this store again."""
        return Release.parse(self.source) < Release.parse(f"{OLDEST_SERVED_SERIES.name}.0")

    @property
    def is_open(self) -> bool:
        """True while the upgrade is unfinished, which prevents another from starting."""
        return self.phase not in {Phase.FINALIZED, Phase.ROLLED_BACK} and not (
            self.phase is Phase.UPGRADED and self.is_patch
        )

    @property
    def finalize_unix_ms(self) -> int | None:
        """When automatic finalization is due, or None if it is not scheduled."""
        seconds = self.order.auto_finalize_seconds
        due = self.phase is Phase.UPGRADED and self.is_open and not self.auto_finalize_job
        return self.phase_unix_ms + 1000 * seconds if due and seconds is not None else None


class Stage(StrEnum):
    """The progress of one node. The stages follow each other in this order, unless the node fails."""

    LEAVING = "leaving"
    """The node transfers its Raft leaderships, and waits for load balancers to stop sending it requests."""
    SWITCHING = "switching"
    """The node drains its connections, stops, and starts with the other release."""
    CATCHING_UP = "catching up"
    HEALING = "healing"
    """The node serves again, and receives the data fragments that were written while it was down."""
    DONE = "done"
    FAILED = "failed"


@frozen
class NodeUpgrade:
    """One node's change of release. Each node has at most one for an upgrade, and one for its rollback."""

    node: str
    """The node's name."""
    release: str
    """The release that the node switches to."""
    back: bool = False
    stage: Stage = Stage.LEAVING
    began_unix_ms: int = 0
    stage_unix_ms: int = 0
    """When the node entered its current stage."""
    took_ms: Mapping[str, int] = field(default_factory=dict)
    """The duration of each completed stage, keyed by stage name."""
    reason: str = ""
    """Why the node's upgrade failed."""
    job: int = 0
    """The job that last worked on this node. Only a later job retries a failed node."""
    switched_unix_ms: int | None = None
    """When the node's supervisor last switched releases, as read before this switch was requested.

    Once the supervisor reports a different time, the switch has happened and is not requested again.
    """
    crashes_before: int | None = None
    """The node's crash count at the start of a retry with the same release. Only later crashes fail the retry.

    It is None if this is not a retry.
    """
    short_before: int = 0
    """The number of blocks that lacked fragments before the node stopped. HEALING tolerates that many such blocks."""
    tries: int = 0
    """The number of attempts to run the operator's hook program for this node.

    It rises each time the upgrade job restarts or moves to another node before the switch is done.
    """

    @property
    def is_in_progress(self) -> bool:
        return self.stage not in {Stage.DONE, Stage.FAILED}

    def with_stage(self, stage: Stage, now_ms: int, reason: str = "") -> NodeUpgrade:
        """Returns a copy that is in `stage` and records how long the previous stage took."""
        took = {**self.took_ms, self.stage.value: max(0, now_ms - self.stage_unix_ms)}
        return replace(self, stage=stage, stage_unix_ms=now_ms, took_ms=took, reason=reason)


def close_if_overtaken(upgrade: Upgrade) -> Upgrade:
    """Returns the upgrade as finalized if it began at a release whose stores upgrade themselves at their start.

    Its job then no longer owns it, and fails instead of switching nodes to a release that cannot run the store.
    """
    if not upgrade.is_open or not upgrade.began_before_served:
        return upgrade
    reason = f"the store upgraded itself when dwd {THIS_SERIES.name} opened it"
    return replace(upgrade, phase=Phase.FINALIZED, job=0, going_back=False, lowering=False, reason=reason)
