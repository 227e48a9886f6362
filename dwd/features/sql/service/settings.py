"""The cluster's settings for SQL."""

from enum import StrEnum

from dwd.base.ids import NodeId
from dwd.base.settings.declaration import AnySetting, Level, Setting, Stored
from dwd.base.settings.keys import Scope
from dwd.base.settings.kinds import SWITCH, Duration, OneOf, OrWord, Size, Whole
from dwd.base.units import KIB, MIB, TIB
from dwd.features.sql.core.statements import Dialect, Limits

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
    affects="Whether the node runs queries. Turning this off also stops running queries.",
)
SANDBOX_REQUIRED = Setting(
    name="sql.sandbox_required",
    kind=SWITCH,
    default=True,
    per=Level.NODE,
    affects=(
        "Reject queries unless the kernel can isolate query processes from the node's files. Without isolation, a "
        "flaw in DuckDB could expose the node's keys to anyone who can run a query."
    ),
)
TIMEOUT = Setting(
    name="sql.timeout",
    kind=Duration(least=1, most=3_600),
    default=int(_DEFAULTS.seconds),
    affects="Maximum run time of a query, including the time that its client takes to fetch the rows.",
)
MEMORY = Setting(
    name="sql.memory",
    kind=Size(least=64 * MIB, most=TIB),
    default=_DEFAULTS.memory_bytes,
    per=Level.NODE,
    affects="Maximum working memory of one query. A node runs up to sql.slots queries at once.",
)
THREADS = Setting(
    name="sql.threads",
    kind=Whole(least=1, most=256, unit="threads"),
    default=_DEFAULTS.threads,
    per=Level.NODE,
    affects="Number of threads that one query uses.",
)
TEMPORARY_SPACE = Setting(
    name="sql.temporary_space",
    kind=Size(least=0, most=TIB),
    default=_DEFAULTS.temporary_bytes,
    per=Level.NODE,
    affects="Maximum amount of data that one query can spill to the node's data directory when its memory is full.",
)
CACHE = Setting(
    name="sql.cache",
    kind=Size(least=0, most=TIB),
    default=256 * MIB,
    per=Level.NODE,
    affects="Size of the node's memory cache for file data that queries read. Entries are kept for a minute after use.",
)
ROWS = Setting(
    name="sql.rows",
    kind=Whole(least=1, most=1_000_000_000, unit="rows"),
    default=_DEFAULTS.rows,
    affects="Maximum number of rows in a result. A query that returns more fails.",
)
SCANNED_BYTES = Setting(
    name="sql.scanned_bytes",
    kind=_BYTES,
    default=_DEFAULTS.scanned_bytes,
    affects=(
        "Maximum amount of data that one query can read from objects and system tables. A query that reads more fails."
    ),
)
DAILY_BYTES = Setting(
    name="sql.daily_bytes",
    kind=OrWord(_BYTES, "unlimited"),
    default=None,
    affects=(
        "Maximum amount of data that one user's queries can read per day, across all nodes. A day starts at 00:00 UTC."
    ),
)
SLOTS = Setting(
    name="sql.slots",
    kind=Whole(least=1, most=SLOTS_MAX, unit="queries"),
    default=4,
    per=Level.NODE,
    affects=(
        "Maximum number of concurrent queries on a node. Further queries are queued, and their users take turns. "
        "The default is lowered to fit the node's memory."
    ),
)
USER_SLOTS = Setting(
    name="sql.user_slots",
    kind=Whole(least=1, most=SLOTS_MAX, unit="queries"),
    default=2,
    affects="Maximum number of concurrent queries per user on a node.",
)
QUEUE_TIME = Setting(
    name="sql.queue_time",
    kind=Duration(least=0, most=600),
    default=20,
    affects="How long a query waits for a slot before it fails because the node is busy.",
)
ANSWER = Setting(
    name="sql.watch.answer",
    kind=OneOf({answer.value: answer for answer in WatchAction}),
    default=WatchAction.REFUSE,
    affects=(
        "Action on a query that looks like SQL injection. An alert is always raised. refuse: also reject the "
        "query if its text is suspicious. refuse-all: also reject it if a parameter is suspicious, although "
        "parameters cannot change a query."
    ),
)
FAILURES = Setting(
    name="sql.watch.failures",
    kind=OrWord(Whole(least=1, most=10_000, unit="failed queries"), "off"),
    default=20,
    affects="Number of failed queries in a short time after which a node increasingly delays that user's queries.",
)
POSTGRES_DIALECT: Setting[Dialect | None] = Setting(
    name="sql.postgres_dialect",
    kind=OrWord(OneOf({dialect.value: dialect for dialect in Dialect}), "auto"),
    default=None,
    affects=(
        "Dialect of new sessions on the PostgreSQL port. postgres: 7 / 2 is 3. duckdb: it is 3.5, columns have "
        "DuckDB's names, and untyped parameters are text. auto: postgres."
    ),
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
    POSTGRES_DIALECT,
)


def limits_of(stored: Stored, node: NodeId) -> Limits:
    """Returns the resource limits for a query that starts now on this node."""
    return Limits(
        seconds=TIMEOUT.effective_value(stored),
        memory_bytes=MEMORY.effective_value(stored, node=node),
        temporary_bytes=TEMPORARY_SPACE.effective_value(stored, node=node),
        threads=THREADS.effective_value(stored, node=node),
        rows=ROWS.effective_value(stored),
        scanned_bytes=SCANNED_BYTES.effective_value(stored),
        sandbox_required=SANDBOX_REQUIRED.effective_value(stored, node=node),
    )


def choose_slots(stored: Stored, node: NodeId, spare_bytes: int | None) -> int:
    """Returns how many queries may run at once.

    An explicit `sql.slots` setting is used unchanged. The default is lowered to fit `spare_bytes`, but never below 1.
    """
    slots = SLOTS.resolve(stored, Scope(node=node))
    if slots.level is not Level.DEFAULT or spare_bytes is None:
        return slots.value
    fitting = (spare_bytes - CACHE.effective_value(stored, node=node)) // MEMORY.effective_value(stored, node=node)
    return max(1, min(slots.value, fitting))


def choose_dialect(stored: Stored) -> Dialect:
    """Returns the dialect in which a session on the PostgreSQL port begins."""
    return POSTGRES_DIALECT.effective_value(stored) or Dialect.POSTGRES
