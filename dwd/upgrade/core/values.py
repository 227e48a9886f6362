"""An upgrade as control keeps it: what was ordered, how far it is, and what happened to each node.

Hazard: these are records (`dwd.meta.records`), which daemons of two releases read. They may only gain fields.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

SOAK_SECONDS = 600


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


@dataclass(frozen=True, slots=True, kw_only=True)
class Order:
    """What an operator asked for."""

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


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """The outcome of one pre-flight check."""

    check: str
    """A stable name, like "backups"."""
    passed: bool
    text: str
    hint: str = ""
    waivable: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Upgrade:
    """One upgrade, from its start until it is finalised or rolled back."""

    number: int
    order: Order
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
