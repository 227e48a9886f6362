"""Defines the settings of automatic sharding, and computes the split limits from them and the sharding mode."""

from collections.abc import Callable

from dwd.base.frozen import frozen
from dwd.base.policy import Tier
from dwd.base.settings.declaration import AnySetting, Setting
from dwd.base.settings.kinds import SWITCH, Duration, OneOf, Real, Size, Whole
from dwd.base.units import DAY_SECONDS, GIB, KIB, MIB, format_bytes
from dwd.cluster.sharding.core.criteria import CRITERIA, SIZE_ONLY, Criteria, Mode, resolve_mode
from dwd.cluster.sharding.core.facts import ShardFacts
from dwd.meta.core.control.queries import Topology

TRICKLE_SHARE = 0.01
_SCALED = "The mode sets the multiple of this value at which a shard is split: see `dwctl shard mode explain`."

MODE = Setting(
    name="shards.mode",
    kind=OneOf({mode.value: mode for mode in Mode}),
    default=Mode.INTELLIGENT,
    affects=(
        "Controls whether and how aggressively shards are split, merged and moved automatically. The intelligent "
        "mode selects one of the other modes based on the number of nodes. On one node it selects manual, but "
        "still splits shards that are too large."
    ),
)
PAUSED = Setting(
    name="shards.paused",
    kind=SWITCH,
    default=False,
    affects="Pauses automatic shard decisions. Load measurement and running jobs continue.",
)
DRY_RUN = Setting(
    name="shards.dry_run",
    kind=SWITCH,
    default=False,
    affects="Records shard decisions in `dwctl shard history` without starting any job.",
)
WINDOW = Setting(
    name="shards.window",
    kind=Duration(least=1, most=600),
    default=60,
    affects="Length of the window over which shard load is averaged and evaluated. Shorten it only for testing.",
)
OPERATIONS = Setting(
    name="shards.split_operations",
    kind=Whole(least=1, most=10**7, unit="operations per second"),
    default=1_000,
    affects=f"Threshold for the reads and writes of one shard. {_SCALED}",
)
LOG_BYTES = Setting(
    name="shards.split_log_bytes",
    kind=Size(least=KIB, most=64 * GIB, per_second=True),
    default=8 * MIB,
    affects=f"Threshold for the bytes per second written to the log of one shard. {_SCALED}",
)
PROCESSOR = Setting(
    name="shards.split_processor",
    kind=Real(least=0.01, most=64, unit="cores"),
    default=0.25,
    affects=f"Threshold for the CPU time used by the reads and writes of one shard. {_SCALED}",
)
OBJECTS = Setting(
    name="shards.split_objects",
    kind=Whole(least=10, most=10**10, unit="objects"),
    default=5_000_000,
    affects=f"Threshold for the number of objects in one shard. {_SCALED}",
)
BYTES = Setting(
    name="shards.split_bytes",
    kind=Size(least=MIB, most=KIB**5),
    default=16 * KIB * GIB,
    affects=f"Threshold for the total size of the objects in one shard, which its leader must repair. {_SCALED}",
)
DATABASE_BYTES = Setting(
    name="shards.split_database_bytes",
    kind=Size(least=MIB, most=KIB**5),
    default=2 * GIB,
    affects=f"Threshold for the size of one shard's database, which a node that catches up must copy. {_SCALED}",
)
MINIMUM_GAP = Setting(
    name="shards.minimum_gap",
    kind=Duration(least=1, most=7 * DAY_SECONDS),
    default=3_600,
    tiers={Tier.ENTERPRISE: 1_800, Tier.HIGH_STAKES: 300, Tier.HYPERSCALE: 60},
    affects=(
        "Minimum time between two automatic shard changes. It does not apply to moves that fill a new node. It "
        "applies to splits of shards that are too large only if you set it."
    ),
)
DAILY_BUDGET = Setting(
    name="shards.daily_budget",
    kind=Whole(least=1, most=100, unit="percent"),
    default=10,
    tiers={Tier.HYPERSCALE: 5},
    affects=(
        "Maximum share of all keys that is moved automatically in 24 hours. One million keys, and at least one "
        "change, are always allowed. Splits move no keys between nodes, and do not count."
    ),
)
THRESHOLDS = (OPERATIONS, LOG_BYTES, PROCESSOR, OBJECTS, BYTES, DATABASE_BYTES)
SETTINGS: tuple[AnySetting, ...] = (MODE, PAUSED, DRY_RUN, WINDOW, *THRESHOLDS, MINIMUM_GAP, DAILY_BUDGET)

_FORMATTERS: tuple[Callable[[float], str], ...] = (
    lambda figure: f"{figure:,.0f} operations/s",
    lambda figure: f"{format_bytes(round(figure))}/s of log",
    lambda figure: f"{figure:.2f} cores",
    lambda figure: f"{figure:,.0f} objects",
    lambda figure: f"{format_bytes(round(figure))} of objects",
    lambda figure: f"{format_bytes(round(figure))} of database",
)
_LOAD, _SIZE = range(3), range(3, 6)


@frozen
class Pressure:
    """The metric that is highest relative to its limit. `share` is 1.0 at the limit."""

    share: float
    measure: int
    figure: float

    def __str__(self) -> str:
        return f"{_FORMATTERS[self.measure](self.figure)}, {self.share:.0%} of the limit"


@frozen
class Rules:
    """The sharding settings in effect. A *limit* is a threshold times the mode's `split_at`."""

    chosen: Mode
    mode: Mode
    paused: bool
    dry_run: bool
    window_seconds: int
    thresholds: tuple[float, ...]
    """The values of THRESHOLDS, in the same order."""
    gap_seconds: int
    budget_share: float
    is_gap_explicit: bool = False
    """Whether an operator has set the minimum gap, which then applies to splits by size too."""

    @property
    def criteria(self) -> Criteria | None:
        return SIZE_ONLY if self.splits_only_by_size else CRITERIA.get(self.mode)

    @property
    def splits_only_by_size(self) -> bool:
        return self.mode is Mode.MANUAL and self.chosen is Mode.INTELLIGENT

    @property
    def split_at(self) -> float:
        return self.criteria.split_at if self.criteria else 1.0

    @property
    def operations_limit(self) -> float:
        return self.thresholds[0] * self.split_at

    @property
    def idle_threshold(self) -> float:
        """The operations per second below which a shard counts as idle."""
        return self.thresholds[0] * TRICKLE_SHARE

    def load_pressure(self, *shards: ShardFacts) -> Pressure:
        """Returns the shards' combined load relative to the split limits."""
        return self._compute_pressure(_LOAD, shards)

    def size_pressure(self, *shards: ShardFacts) -> Pressure:
        """Returns the shards' combined size relative to the split limits."""
        return self._compute_pressure(_SIZE, shards)

    def compute_highest_pressure(self, *shards: ShardFacts) -> Pressure:
        return self._compute_pressure(range(len(THRESHOLDS)), shards)

    def describe_limits(self) -> tuple[str, ...]:
        """Returns the limits in words."""
        return tuple(
            words(threshold * self.split_at) for words, threshold in zip(_FORMATTERS, self.thresholds, strict=True)
        )

    def _compute_pressure(self, measures: range, shards: tuple[ShardFacts, ...]) -> Pressure:
        rows = [
            (s.load.operations, s.load.log_bytes, s.load.processor, s.objects, s.bytes, s.database_bytes)
            for s in shards
        ]
        figures = [sum(column) for column in zip(*rows, strict=True)]
        worst = max(measures, key=lambda index: figures[index] / self.thresholds[index])
        share = figures[worst] / self.thresholds[worst] / self.split_at
        return Pressure(share=share, measure=worst, figure=figures[worst])


def read_sharding_rules(topology: Topology) -> Rules:
    chosen = MODE.effective_value(topology)
    return Rules(
        chosen=chosen,
        mode=resolve_mode(chosen, max(1, len(topology.nodes))),
        paused=PAUSED.effective_value(topology),
        dry_run=DRY_RUN.effective_value(topology),
        window_seconds=WINDOW.effective_value(topology),
        thresholds=tuple(setting.effective_value(topology) for setting in THRESHOLDS),
        gap_seconds=MINIMUM_GAP.effective_value(topology),
        budget_share=DAILY_BUDGET.effective_value(topology) / 100,
        is_gap_explicit=any(row.name == MINIMUM_GAP.name for row in topology.settings),
    )
