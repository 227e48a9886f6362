"""Defines a decision to split, merge or move a shard, with the measurements and reasons behind it."""

from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId


class Action(StrEnum):
    SPLIT = "split"
    MERGE = "merge"
    MOVE = "move"

    @property
    def job_kind(self) -> str:
        return f"shard.{self}"


class Hold(StrEnum):
    """The reason why a proposed action is not taken."""

    SINGLE_KEY = "single hot key"
    MOVING_LOAD = "moving load"
    NO_KEYS = "no keys"
    FORECAST_ERROR = "forecast error"
    TOO_MANY = "too many shards"
    OTHER_JOB = "other job"
    GAP = "minimum gap"
    BUDGET = "daily budget"
    DRY_RUN = "dry run"
    REFUSED = "refused"


@frozen
class Decision:
    """A proposed split, merge or move. `keys` estimates how many keys it charges to the daily budget.

    The action runs as a job with `arguments`, unless `held` gives a reason to defer it. `seen` describes the
    measurements behind it.
    """

    shard: GroupId
    action: Action
    seen: str
    considered: tuple[str, ...] = ()
    arguments: Mapping[str, str] = field(default_factory=dict)
    aim: str
    """The action in words, such as "split at photos/m"."""
    keys: int = 0
    keeps_gap: bool = True
    is_for_size: bool = False
    """Whether it splits a shard that is too large. Such a split may run beside other jobs."""
    held: Hold | None = None

    @property
    def outcome_text(self) -> str:
        return self.aim if self.held is None else f"do not {self.aim}: {self.held}"

    def with_remark(self, remark: str, held: Hold | None = None) -> Decision:
        """Returns a copy with the remark added, and deferred if `held` is given."""
        return replace(self, considered=(*self.considered, remark), held=self.held or held)

    def with_warnings(self, warnings: Sequence[str]) -> Decision:
        """Returns a copy with the warnings from the job's plan added.

        A merge is never essential, so any warning marks it as refused.
        """
        held = Hold.REFUSED if warnings and self.action is Action.MERGE else self.held
        return replace(self, considered=(*self.considered, *warnings), held=held)


@frozen
class DecisionRow:
    """A decision as it is stored in the control Raft group. `job` is the name of the job that the decision started."""

    unix_ms: int
    mode: str
    shard: int
    action: str
    seen: str
    considered: tuple[str, ...]
    chosen: str
    held: str = ""
    job: str = ""
