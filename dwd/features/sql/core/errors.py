"""Defines the errors of the SQL feature, and the SQLSTATE of every error that can end a query.

Invariants: an error message describes only the caller's own query and data. It never contains a local path, a stack
trace or rewritten SQL. A message may quote a value from the data. It is therefore sent only to the caller, and is never
logged or recorded.
Source: PostgreSQL manual, appendix "PostgreSQL Error Codes".
"""

from collections.abc import Sequence
from enum import Enum

from dwd.base.errors import (
    AlreadyExists,
    Busy,
    Conflict,
    Corrupt,
    DeadlineExceeded,
    DwError,
    FieldValue,
    InvalidArgument,
    NoSpace,
    NotFound,
    OutcomeUnknown,
    PermissionDenied,
    StorageFailed,
    Unauthenticated,
    Unavailable,
    VersionRefused,
)
from dwd.base.units import format_bytes, join_first_few

INTERNAL_STATE = "XX000"


class Failure(Enum):
    """The ways in which a query can fail. Each member's error code is "sql." followed by its name in lowercase."""

    EMPTY = ("42601", InvalidArgument, "send one query, such as: select 1")
    SYNTAX = ("42601", InvalidArgument, "use DuckDB's SELECT syntax; see `dwctl help the-sql-language`")
    SEVERAL_STATEMENTS = ("42601", InvalidArgument, "send one statement at a time")
    READ_ONLY = ("25006", InvalidArgument, "SQL is read-only; modify objects through S3 or dwctl")
    NOT_SUPPORTED = ("0A000", InvalidArgument, "see `dwctl help the-sql-language` for the supported SQL")
    FORBIDDEN_FUNCTION = (
        "42501",
        PermissionDenied,
        "see `dwctl help the-sql-language` for the functions that are not allowed",
    )
    TOO_LONG = ("54000", InvalidArgument, "send long lists and strings as parameters")
    TOO_COMPLEX = ("54001", InvalidArgument, "reduce the nesting; use WITH to name the parts")
    INVALID_TEXT = ("22021", InvalidArgument, "send UTF-8 without NUL bytes")
    INVALID_NAME = ("42602", InvalidArgument, "use 1 to 255 characters and no control characters")
    NO_SUCH_TABLE = (
        "42P01",
        NotFound,
        "run SHOW TABLES to list tables and views; use read('bucket/*.csv') to read files",
    )
    NO_SUCH_COLUMN = ("42703", InvalidArgument, "run DESCRIBE to list the columns of a table")
    NO_SUCH_FUNCTION = ("42883", InvalidArgument, "check the name and the types of the arguments")
    INVALID_QUERY = ("42000", InvalidArgument, "run DESCRIBE to list the columns of a table and their types")
    MISSING_PARAMETER = ("42P02", InvalidArgument, "pass a value for each parameter")
    SURPLUS_PARAMETER = ("08P01", InvalidArgument, "pass values only for the parameters in the query")
    MIXED_PARAMETERS = ("42601", InvalidArgument, "use only one parameter style: $name, $1 or ?")
    INVALID_PARAMETER = ("22023", InvalidArgument, "check the type and the range of the value")
    INVALID_READ = ("22023", InvalidArgument, "use read('bucket/prefix/*.parquet') or read($pattern)")
    INVALID_DATA = ("22000", InvalidArgument, "use TRY_CAST or TRY(...) to get NULL for invalid values")
    CONVERSION = ("22P02", InvalidArgument, "use TRY_CAST to get NULL for values that cannot be converted")
    OUT_OF_RANGE = ("22003", InvalidArgument, "cast to a wider type first")
    INVALID_FILE = ("22P04", InvalidArgument, "check that the object's format matches its file extension")
    NO_FILES = ("58P01", NotFound, "run `dwctl object list` to see the keys; only ** matches across folders")
    TOO_MANY_FILES = ("54000", InvalidArgument, "use a longer key prefix before the first wildcard")
    FILE_CHANGED = ("40001", Conflict, "run the query again")
    INJECTION = ("42501", PermissionDenied, "send values as parameters; see `dwctl help secure-patterns-for-sql`")
    TIMEOUT = ("57014", DeadlineExceeded, "read fewer files or rows, or ask an admin to raise the time limit")
    CANCELLED = ("57014", InvalidArgument, "")
    OUT_OF_MEMORY = ("53200", InvalidArgument, "read fewer columns or rows, or ask an admin to raise the memory limit")
    TEMPORARY_SPACE = (
        "53100",
        InvalidArgument,
        "sort or join fewer rows, or ask an admin to raise the temporary space limit",
    )
    TOO_MANY_ROWS = ("54000", InvalidArgument, "add LIMIT, aggregate, or ask an operator to raise sql.rows")
    TOO_MANY_BYTES = ("54000", InvalidArgument, "read fewer files or columns")
    BUSY = ("53300", Busy, "retry in a few seconds")
    TOO_MANY_FAILURES = ("53400", Busy, "wait and retry; the delay ends soon once your queries succeed")
    ALLOWANCE = (
        "53400",
        PermissionDenied,
        "wait until the limit resets at 00:00 UTC, or ask an operator to raise sql.daily_bytes",
    )
    DISABLED = ("55000", Conflict, "use another node, or ask an operator to turn on sql.enabled")
    NO_SANDBOX = ("55000", Conflict, "the node requires Landlock; see `dwctl help harden-a-cluster`")
    NO_SUCH_CURSOR = ("34000", NotFound, "send the request to the node that ran the query, or run the query again")
    STOPPING = ("57P01", Unavailable, "use another node")
    PROTOCOL = ("08P01", InvalidArgument, "use a client that follows the PostgreSQL protocol")
    TLS_NEEDED = ("28000", PermissionDenied, "set sslmode=verify-full; the node requires [tls] postgres_certificate")
    WRONG_PASSWORD = ("28P01", Unauthenticated, "use an access key and its secret, or a token ID and the token")
    NO_SUCH_DATABASE = ("3D000", NotFound, "connect with dbname=dwd")
    NO_SUCH_SETTING = ("42704", NotFound, "run SHOW ALL to list the settings")
    FIXED_SETTING = ("55P02", InvalidArgument, "run SHOW ALL to see a description of each setting")
    NO_SUCH_STATEMENT = ("26000", NotFound, "prepare it first")
    DUPLICATE_STATEMENT = ("42P05", AlreadyExists, "close it first, or choose another name")
    NO_SUCH_PORTAL = ("34000", NotFound, "a portal is closed when its transaction ends")
    DUPLICATE_PORTAL = ("42P03", AlreadyExists, "close it first, or choose another name")
    NO_TRANSACTION = ("25P01", InvalidArgument, "send BEGIN to start a transaction")
    IN_TRANSACTION = ("25001", InvalidArgument, "send COMMIT or ROLLBACK to end the transaction")
    TRANSACTION_FAILED = ("25P02", InvalidArgument, "send ROLLBACK first")
    NO_SUCH_SAVEPOINT = ("3B001", NotFound, "send ROLLBACK to end the whole transaction")
    IDLE = ("57P05", Unauthenticated, "reconnect")
    WORKER_LOST = ("58000", Unavailable, "try again; if the error repeats, the query may need too much memory")
    INTERNAL = (INTERNAL_STATE, Unavailable, "report this bug with the query text")

    def __new__(cls, *_: object) -> Failure:
        # Members get numbers, so that two with equal attributes do not become aliases.
        member = object.__new__(cls)
        member._value_ = len(cls.__members__)
        return member

    def __init__(self, state: str, kind: type[DwError], hint: str) -> None:
        self.state = state
        self.kind = kind
        self.hint = hint

    @property
    def code(self) -> str:
        return f"sql.{self.name.lower()}"

    def error(self, message: str, *, hint: str = "", position: int = 0) -> DwError:
        """Builds the error to raise. `position` is a 1-based character offset in the query, or 0 for none."""
        fields: dict[str, FieldValue] = {"sqlstate": self.state, **({"position": position} if position else {})}
        return self.kind(self.code, message, hint=hint or self.hint, **fields)


CODES = frozenset(failure.code for failure in Failure)
_STATE_OF_CODE = {failure.code: failure.state for failure in Failure}
_STATE_OF_KIND: dict[type, str] = {
    InvalidArgument: "22023",
    NotFound: "42704",
    AlreadyExists: "42710",
    Conflict: "40001",
    Unauthenticated: "28000",
    PermissionDenied: "42501",
    Busy: "53000",
    Unavailable: "58000",
    OutcomeUnknown: "58000",
    DeadlineExceeded: "57014",
    Corrupt: "XX001",
    StorageFailed: "58030",
    NoSpace: "53100",
    VersionRefused: "55000",
}


def shutting_down_error() -> DwError:
    return Failure.STOPPING.error("this node is shutting down")


def temporary_space_error(temporary_bytes: int) -> DwError:
    message = f"the query needs more than {format_bytes(temporary_bytes)} of temporary space"
    hint = "narrow the query; the limit is sql.temporary_space, or less while the node's disk is nearly full"
    return Failure.TEMPORARY_SPACE.error(message, hint=hint)


def out_of_memory_error(memory_bytes: int) -> DwError:
    return Failure.OUT_OF_MEMORY.error(f"the query needs more than {format_bytes(memory_bytes)} of memory")


def sqlstate(error: DwError) -> str:
    """Returns any error's SQLSTATE, from its `sqlstate` field, or else its code, or else its class."""
    own = error.fields.get("sqlstate")
    if isinstance(own, str) and len(own) == len(INTERNAL_STATE) and own.isascii() and own.isalnum():
        return own
    of_kind = (_STATE_OF_KIND[kind] for kind in type(error).__mro__ if kind in _STATE_OF_KIND)
    return _STATE_OF_CODE.get(error.code) or next(of_kind, INTERNAL_STATE)


def position(error: DwError) -> int:
    """Returns the 1-based position of the error in the caller's query text, or 0 if the error has no position."""
    offset = error.fields.get("position")
    return offset if isinstance(offset, int) and offset > 0 else 0


def stale_table_error(table: str, verb: str) -> Unavailable:
    """Returns the error for a table that may lack its newest rows, because its Raft group has no quorum.

    The query must fail, because a result cannot carry a warning. `verb` is the command that the hint suggests.
    """
    message = f"table {table} may be missing its newest rows because its group has no quorum"
    return Unavailable("sql.stale_table", message, hint=f"run `{verb}` to see this node's data and its age")


def unreachable_nodes_error(nodes: Sequence[str]) -> Unavailable:
    """Returns the error for rows on unreachable nodes. A partial result would be mistaken for a complete one."""
    hint = f"start those nodes, or exclude their rows: add node <> '{nodes[0]}'"
    return Unavailable(
        "sql.node_silent", f"some rows are stored on unreachable nodes: {join_first_few(nodes)}", hint=hint
    )
