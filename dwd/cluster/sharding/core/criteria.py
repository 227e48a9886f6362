"""Defines the modes of automatic sharding, and when each mode splits and merges shards.

The documentation and `dwctl shard mode explain` show the values in `CRITERIA`.
"""

from collections.abc import Mapping
from enum import StrEnum

from dwd.base.frozen import frozen

MERGED_OBJECTS_MAX = 100_000
"""The most objects that two shards may hold together to be merged. It is low because requests wait during a merge."""


class Mode(StrEnum):
    MANUAL = "manual"
    CONSERVATIVE = "conservative"
    MODERATE = "moderate"
    AGGRESSIVE = "aggressive"
    PREDICTIVE = "predictive"
    INTELLIGENT = "intelligent"
    """Selects one of the other modes by the number of nodes."""


@frozen
class Criteria:
    """The conditions under which a mode splits and merges shards.

    `split_at` and `merge_below` are multiples of the configured load and size thresholds. The wide band between the two
    provides hysteresis. `hot_windows` and `cold_windows` are how many measurement windows each condition must last.
    """

    split_at: float
    hot_windows: int
    merge_below: float
    cold_windows: int
    forecasts: bool = False


CRITERIA: Mapping[Mode, Criteria] = {
    Mode.CONSERVATIVE: Criteria(split_at=2.0, hot_windows=10, merge_below=0.1, cold_windows=1_440),
    Mode.MODERATE: Criteria(split_at=1.5, hot_windows=5, merge_below=0.2, cold_windows=360),
    Mode.AGGRESSIVE: Criteria(split_at=1.0, hot_windows=3, merge_below=0.25, cold_windows=60),
    Mode.PREDICTIVE: Criteria(split_at=1.0, hot_windows=3, merge_below=0.25, cold_windows=60, forecasts=True),
}
"""The criteria of each mode. The manual mode has none, since it changes nothing."""
SIZE_ONLY = Criteria(split_at=1.0, hot_windows=10, merge_below=0.0, cold_windows=1)
"""The criteria where the intelligent mode selects the manual one, which is on a single node.

Load is left to the operator there. A shard that is too large is still split, because its metadata copy and every later
node need whole snapshots of it.
"""
FROM_NODES: Mapping[Mode, int] = {Mode.MANUAL: 1, Mode.CONSERVATIVE: 2, Mode.AGGRESSIVE: 10, Mode.PREDICTIVE: 100}
"""The minimum number of nodes at which the intelligent mode selects each mode."""


def resolve_mode(chosen: Mode, nodes: int) -> Mode:
    """Returns the mode in effect, resolving the intelligent mode by the number of nodes."""
    if chosen is not Mode.INTELLIGENT:
        return chosen
    return max((mode for mode, least in FROM_NODES.items() if nodes >= least), key=FROM_NODES.__getitem__)


def format_node_range(mode: Mode) -> str:
    """Returns the cluster sizes at which the intelligent mode selects `mode`, such as "2-9", or an empty string."""
    least = FROM_NODES.get(mode)
    if least is None:
        return ""
    most = min((minimum - 1 for minimum in FROM_NODES.values() if minimum > least), default=None)
    return f"{least}+" if most is None else str(least) if most == least else f"{least}-{most}"
