"""The cluster's settings for SQL."""

from __future__ import annotations

from enum import StrEnum

from dwd.base.ids import NodeId
from dwd.base.settings.declaration import AnySetting, Level, Setting, Stored
from dwd.base.settings.kinds import SWITCH, Duration, OneOf, OrWord, Size, Whole
from dwd.base.units import KIB, MIB, TIB
from dwd.features.sql.core.statements import Limits

SLOTS_MAX = 64
_BYTES = Size(least=KIB, most=1024 * TIB)
_DEFAULTS = Limits()


class WatchAction(StrEnum):
    """The action on a query that looks like SQL injection. Every action raises the alert."""

    ALERT = "alert"
    REFUSE = "refuse"
    REFUSE_ALL = "refuse-all"


ENABLED = Setting(
    name="sql.enabled",
    kind=SWITCH,
    default=True,
    per=Level.NODE,
    affects="The node answers queries. Switching it off also ends those that run.",
)
SANDBOX_REQUIRED = Setting(
    name="sql.sandbox_required",
    kind=SWITCH,
    default=True,
    per=Level.NODE,
    affects="The node refuses queries unless its kernel keeps their processes from its files. Without that, a flaw in "
    "DuckDB would give the node's keys to anybody who can ask a query.",
)
TIMEOUT = Setting(
    name="sql.timeout",
    kind=Duration(least=1, most=3_600),
    default=int(_DEFAULTS.seconds),
    affects="A query fails once it has run this long. The time in which its client takes the rows counts too.",
)
MEMORY = Setting(
    name="sql.memory",
    kind=Size(least=64 * MIB, most=TIB),
    default=_DEFAULTS.memory_bytes,
    per=Level.NODE,
    affects="A query may use this much memory for its work. A node runs up to sql.slots queries at once.",
)
THREADS = Setting(
    name="sql.threads",
    kind=Whole(least=1, most=256, unit="threads"),
    default=_DEFAULTS.threads,
    per=Level.NODE,
    affects="A query computes with this many threads.",
)
TEMPORARY_SPACE = Setting(
    name="sql.temporary_space",
    kind=Size(least=0, most=TIB),
    default=_DEFAULTS.temporary_bytes,
    per=Level.NODE,
    affects="A query may put this much into the node's data directory when its memory is full.",
)
CACHE = Setting(
    name="sql.cache",
    kind=Size(least=0, most=TIB),
    default=256 * MIB,
    per=Level.NODE,
    affects="The node keeps this much of what queries have read from files in memory, for a minute after its use.",
)
ROWS = Setting(
    name="sql.rows",
    kind=Whole(least=1, most=1_000_000_000, unit="rows"),
    default=_DEFAULTS.rows,
    affects="A query with more rows in its result fails.",
)
SCANNED_BYTES = Setting(
    name="sql.scanned_bytes",
    kind=_BYTES,
    default=_DEFAULTS.scanned_bytes,
    affects="A query that reads more than this from objects and system tables fails.",
)
DAILY_BYTES = Setting(
    name="sql.daily_bytes",
    kind=OrWord(_BYTES, "unlimited"),
    default=None,
    affects="The queries of one user may read this much in a day, on all nodes together. A day begins at 00:00 UTC.",
)
SLOTS = Setting(
    name="sql.slots",
    kind=Whole(least=1, most=SLOTS_MAX, unit="queries"),
    default=4,
    per=Level.NODE,
    affects="A node runs this many queries at once. Further ones wait, and their users take turns.",
)
USER_SLOTS = Setting(
    name="sql.user_slots",
    kind=Whole(least=1, most=SLOTS_MAX, unit="queries"),
    default=2,
    affects="A node runs this many queries of one user at once.",
)
QUEUE_TIME = Setting(
    name="sql.queue_time",
    kind=Duration(least=0, most=600),
    default=20,
    affects="A query waits this long for a slot. Then its client is told that the node is busy.",
)
ANSWER = Setting(
    name="sql.watch.answer",
    kind=OneOf({answer.value: answer for answer in WatchAction}),
    default=WatchAction.REFUSE,
    affects="A query that looks like an injection raises an alert. With refuse it is also refused if its text "
    "looks so. With refuse-all a parameter is enough, although parameters cannot change a query.",
)
FAILURES = Setting(
    name="sql.watch.failures",
    kind=OrWord(Whole(least=1, most=10_000, unit="failed queries"), "off"),
    default=20,
    affects="After this many failed queries in a short time, a node delays that user's next ones more and more.",
)
SETTINGS: tuple[AnySetting, ...] = (
    ENABLED,
    SANDBOX_REQUIRED,
    TIMEOUT,
    MEMORY,
    THREADS,
    TEMPORARY_SPACE,
    CACHE,
    ROWS,
    SCANNED_BYTES,
    DAILY_BYTES,
    SLOTS,
    USER_SLOTS,
    QUEUE_TIME,
    ANSWER,
    FAILURES,
)


def limits_of(stored: Stored, node: NodeId) -> Limits:
    """Returns what a query that starts now on this node may use."""
    return Limits(
        seconds=TIMEOUT.of(stored),
        memory_bytes=MEMORY.of(stored, node=node),
        temporary_bytes=TEMPORARY_SPACE.of(stored, node=node),
        threads=THREADS.of(stored, node=node),
        rows=ROWS.of(stored),
        scanned_bytes=SCANNED_BYTES.of(stored),
        sandbox_required=SANDBOX_REQUIRED.of(stored, node=node),
    )
