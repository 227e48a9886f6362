"""The settings of sharding, and the rules that follow from them and the mode."""

from __future__ import annotations

from collections.abc import Callable

from dwd.base.frozen import frozen
from dwd.base.policy import Tier
from dwd.base.settings.declaration import AnySetting, Setting
from dwd.base.settings.kinds import SWITCH, Duration, OneOf, Real, Size, Whole
from dwd.base.units import DAY_SECONDS, GIB, KIB, MIB, format_bytes
from dwd.cluster.sharding.core.criteria import CRITERIA, Criteria, Mode, effective
from dwd.cluster.sharding.core.facts import ShardFacts
from dwd.meta.core.control.queries import Topology

TRICKLE_SHARE = 0.01
_SCALED = "The mode says at which multiple of it a shard is split: see `dwctl shard mode explain`."

MODE = Setting(
    name="shards.mode",
    kind=OneOf({mode.value: mode for mode in Mode}),
    default=Mode.INTELLIGENT,
    affects="It decides whether and how readily the cluster splits, merges and moves shards by itself. "
    "The intelligent mode picks one of the others by the number of nodes.",
)
PAUSED = Setting(
    name="shards.paused",
    kind=SWITCH,
    default=False,
    affects="While it is on, the cluster decides nothing about shards. Measuring and jobs under way go on.",
)
DRY_RUN = Setting(
    name="shards.dry_run",
    kind=SWITCH,
    default=False,
    affects="While it is on, decisions about shards go into `dwctl shard history`, and no job is started.",
)
WINDOW = Setting(
    name="shards.window",
    kind=Duration(least=1, most=600),
    default=60,
    affects="The load of shards is averaged, and decided on, in windows of this length. Shorten it only for trials.",
)
OPERATIONS = Setting(
    name="shards.split_operations",
    kind=Whole(least=1, most=10**7, unit="operations a second"),
    default=1_000,
    affects=f"It is the threshold for the reads and writes of one shard. {_SCALED}",
)
LOG_BYTES = Setting(
    name="shards.split_log_bytes",
    kind=Size(least=KIB, most=64 * GIB, per_second=True),
    default=8 * MIB,
    affects=f"It is the threshold for the bytes that pass through the log of one shard in a second. {_SCALED}",
)
PROCESSOR = Setting(
    name="shards.split_processor",
    kind=Real(least=0.01, most=64, unit="cores"),
    default=0.25,
    affects=f"It is the threshold for the processor time of the reads and writes of one shard. {_SCALED}",
)
OBJECTS = Setting(
    name="shards.split_objects",
    kind=Whole(least=10, most=10**10, unit="objects"),
    default=5_000_000,
    affects=f"It is the threshold for the objects in one shard. {_SCALED}",
)
BYTES = Setting(
    name="shards.split_bytes",
    kind=Size(least=MIB, most=KIB**5),
    default=16 * KIB * GIB,
    affects=f"It is the threshold for the bytes of the objects in one shard, whose leader repairs them. {_SCALED}",
)
MINIMUM_GAP = Setting(
    name="shards.minimum_gap",
    kind=Duration(least=1, most=7 * DAY_SECONDS),
    default=3_600,
    tiers={Tier.ENTERPRISE: 1_800, Tier.HIGH_STAKES: 300, Tier.HYPERSCALE: 60},
    affects="So much time passes between two changes of shards that the cluster makes by itself. "
    "Moves that fill a new node do not wait for it.",
)
DAILY_BUDGET = Setting(
    name="shards.daily_budget",
    kind=Whole(least=1, most=100, unit="percent"),
    default=10,
    tiers={Tier.HYPERSCALE: 5},
    affects="The cluster moves at most this share of all keys by itself in 24 hours. It may always move a million "
    "keys, and always make one change.",
)
THRESHOLDS = (OPERATIONS, LOG_BYTES, PROCESSOR, OBJECTS, BYTES)
SETTINGS: tuple[AnySetting, ...] = (MODE, PAUSED, DRY_RUN, WINDOW, *THRESHOLDS, MINIMUM_GAP, DAILY_BUDGET)

_WORDS: tuple[Callable[[float], str], ...] = (
    lambda figure: f"{figure:,.0f} operations/s",
    lambda figure: f"{format_bytes(round(figure))}/s of log",
    lambda figure: f"{figure:.2f} cores",
    lambda figure: f"{figure:,.0f} objects",
    lambda figure: f"{format_bytes(round(figure))} of objects",
)
_LOAD, _SIZE = range(3), range(3, 5)


@frozen
class Pressure:
    """The measure that stands nearest to its limit, or furthest past it. `share` is 1.0 at the limit."""

    share: float
    measure: int
    figure: float

    def __str__(self) -> str:
        return f"{_WORDS[self.measure](self.figure)}, {self.share:.0%} of the limit"


@frozen
class Rules:
    """What holds now. A *limit* is a threshold times the mode's `split_at`."""

    chosen: Mode
    mode: Mode
    paused: bool
    dry_run: bool
    window_seconds: int
    thresholds: tuple[float, ...]
    """They stand in the order of THRESHOLDS."""
    gap_seconds: int
    budget_share: float

    @property
    def criteria(self) -> Criteria | None:
        return CRITERIA.get(self.mode)

    @property
    def split_at(self) -> float:
        return self.criteria.split_at if self.criteria else 1.0

    @property
    def operations_limit(self) -> float:
        return self.thresholds[0] * self.split_at

    @property
    def trickle(self) -> float:
        """Fewer operations a second than this are no load to split by."""
        return self.thresholds[0] * TRICKLE_SHARE

    def load_pressure(self, *shards: ShardFacts) -> Pressure:
        """Returns how near the shards together are to being too busy."""
        return self._pressure(_LOAD, shards)

    def size_pressure(self, *shards: ShardFacts) -> Pressure:
        """Returns how near the shards together are to being too large."""
        return self._pressure(_SIZE, shards)

    def pressure(self, *shards: ShardFacts) -> Pressure:
        return self._pressure(range(len(THRESHOLDS)), shards)

    def limits(self) -> tuple[str, ...]:
        """Returns the limits in words."""
        return tuple(words(one * self.split_at) for words, one in zip(_WORDS, self.thresholds, strict=True))

    def _pressure(self, measures: range, shards: tuple[ShardFacts, ...]) -> Pressure:
        rows = [(s.load.operations, s.load.log_bytes, s.load.processor, s.objects, s.bytes) for s in shards]
        figures = [sum(column) for column in zip(*rows, strict=True)]
        worst = max(measures, key=lambda at: figures[at] / self.thresholds[at])
        share = figures[worst] / self.thresholds[worst] / self.split_at
        return Pressure(share=share, measure=worst, figure=figures[worst])


def rules_of(topology: Topology) -> Rules:
    chosen = MODE.of(topology)
    return Rules(
        chosen=chosen,
        mode=effective(chosen, max(1, len(topology.nodes))),
        paused=PAUSED.of(topology),
        dry_run=DRY_RUN.of(topology),
        window_seconds=WINDOW.of(topology),
        thresholds=tuple(setting.of(topology) for setting in THRESHOLDS),
        gap_seconds=MINIMUM_GAP.of(topology),
        budget_share=DAILY_BUDGET.of(topology) / 100,
    )
