"""Defines an upgrade as the control group stores it: its spec, its phase, and the progress of each node.

Hazard: these are records (`dwd.meta.records`), which daemons of two releases read. They may only gain fields.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field, replace
from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.base.releases import SERIES, THIS_SERIES, Release

SOAK_SECONDS = 600
LEAVE_SECONDS = 5
UPGRADES = "upgrade.run"
"""The kind of the records that hold an `Upgrade`."""
ROLL, ROLLBACK, FINALIZE = "upgrade.roll", "upgrade.rollback", "upgrade.finalize"
"""The kinds of the jobs that work on an upgrade."""


class Method(StrEnum):
    """How nodes change their binary."""

    SLOTS = "slots"
    HOOK = "hook"
    KUBERNETES = "kubernetes"


class OnFailure(StrEnum):
    """What follows when a node after the canary fails its verification. A canary that fails always goes back."""

    STOP = "stop"
    ROLLBACK = "rollback"


class Phase(StrEnum):
    CANARY = "canary"
    ROLLING = "rolling"
    STOPPED = "stopped"
    """It waits for an operator to resume it or roll it back."""
    UPGRADED = "upgraded"
    """Every node runs the new release, and the way back is open."""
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
    """The name of a node. The plan chooses one where this is empty."""
    soak_seconds: int = SOAK_SECONDS
    on_failure: OnFailure = OnFailure.STOP
    auto_finalize_seconds: int | None = None
    waived: tuple[str, ...] = ()
    """The names of the pre-flight checks that may fail."""
    at_once: int | None = None
    """At most so many nodes are away together. The survival goals may allow fewer."""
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
class Straggler:
    """The last node of a rollback to a release that cannot run the job. It switches itself once the job is over."""

    node: str
    switched_unix_ms: int | None = None
    """As its supervisor told it then. Any later switch ends the order, so that it cannot undo an operator's."""
    ordered: bool = False
    """The switch is known to have been ordered."""
    tries: int = 0
    """How often it has called a hook. With a supervisor nothing is counted."""


@frozen
class Upgrade:
    """One upgrade, from its start until it is finalised or rolled back."""

    number: int
    order: UpgradeSpec
    source: str
    """The release that the nodes ran before, and that a rollback brings back."""
    phase: Phase
    job: int = 0
    """The job that works on it now, or did last."""
    by: str = ""
    started_unix_ms: int = 0
    phase_unix_ms: int = 0
    """When it entered its phase."""
    reason: str = ""
    """Why it stopped or went back."""
    canary: str = ""
    soaked: str = ""
    """What the soak showed. It is empty until the canary has passed."""
    going_back: bool = False
    """A rollback has begun. If the upgrade is stopped, resuming goes on with that."""
    lowering: bool = False
    """A rollback after finalising has yet to bring the active version down."""
    judged_since: int = 0
    """The SLOs are judged from this minute on, in Unix seconds."""
    straggler: Straggler | None = None
    auto_finalize_job: int = 0
    auto_finalize_refusal: str = ""
    """Why that job could not be started when it was last tried."""

    @property
    def is_patch(self) -> bool:
        """A patch changes no version, so there is nothing to finalise."""
        return Release.parse(self.source).series == Release.parse(self.order.target).series

    @property
    def is_open(self) -> bool:
        """No other upgrade begins while this one is open."""
        return self.phase not in {Phase.FINALIZED, Phase.ROLLED_BACK} and not (
            self.phase is Phase.UPGRADED and self.is_patch
        )

    @property
    def finalize_unix_ms(self) -> int | None:
        """When it is due to be finalised by itself, if it is."""
        seconds = self.order.auto_finalize_seconds
        due = self.phase is Phase.UPGRADED and self.is_open and not self.auto_finalize_job
        return self.phase_unix_ms + 1000 * seconds if due and seconds is not None else None


class Stage(StrEnum):
    """How far one node is. The stages follow each other in this order, unless the node fails."""

    LEAVING = "leaving"
    """It hands over what it leads, and leaves the load balancers."""
    SWITCHING = "switching"
    """It drains its connections, stops, and starts with the other release."""
    CATCHING_UP = "catching up"
    HEALING = "healing"
    """It serves again, and gets the fragments that it missed."""
    DONE = "done"
    FAILED = "failed"


@frozen
class NodeUpgrade:
    """One node's change of release. An upgrade keeps the latest of each node in each direction."""

    node: str
    """Its name."""
    release: str
    """What it changes to."""
    back: bool = False
    stage: Stage = Stage.LEAVING
    began_unix_ms: int = 0
    stage_unix_ms: int = 0
    """When it entered its stage."""
    took_ms: Mapping[str, int] = field(default_factory=dict)
    """How long each stage took that is over, by its name."""
    reason: str = ""
    """Why it failed."""
    job: int = 0
    """The job that worked on it last. Only a later one tries a failed node again."""
    switched_unix_ms: int | None = None
    """As its supervisor told it before the switch. Once that has changed, the switch is not ordered again."""
    crashes_before: int | None = None
    """The crashes that a node had when it was tried again on the release. Only further ones count."""
    short_before: int = 0
    """So many blocks lacked fragments before it left."""
    tries: int = 0
    """So many runners have set about calling a hook for it."""

    @property
    def under_way(self) -> bool:
        return self.stage not in {Stage.DONE, Stage.FAILED}

    def at(self, stage: Stage, now_ms: int, reason: str = "") -> NodeUpgrade:
        """Returns a copy that has entered the stage."""
        took = {**self.took_ms, self.stage.value: max(0, now_ms - self.stage_unix_ms)}
        return replace(self, stage=stage, stage_unix_ms=now_ms, took_ms=took, reason=reason)


def choose_defaults_version(newest: Upgrade | None, active: int) -> int:
    """Returns the active version, or that of an earlier series which every node ran without finalizing it."""
    if newest is None or newest.phase not in {Phase.UPGRADED, Phase.FINALIZING}:
        return active
    target = Release.parse(newest.order.target).series
    return max([active, *(series.version for series in SERIES if series.name == target and series != THIS_SERIES)])
