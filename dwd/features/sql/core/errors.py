"""The errors of SQL, and the SQLSTATE of every error that can end a query.

Invariants: a message tells of the caller's own text and data. It never holds a local path, a stack trace or rewritten
SQL. It may quote a value, so only the caller gets it: it is neither logged nor recorded.
Source: PostgreSQL manual, appendix "PostgreSQL Error Codes".
"""

from __future__ import annotations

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
from dwd.base.units import first_few, format_bytes

INTERNAL_STATE = "XX000"


class Failure(Enum):
    """The ways in which a query fails. The code of each is "sql." and its name in lower case."""

    EMPTY = ("42601", InvalidArgument, "send one query, such as: select 1")
    SYNTAX = ("42601", InvalidArgument, "the language is DuckDB's SELECT; see `dwctl help sql.md`")
    SEVERAL_STATEMENTS = ("42601", InvalidArgument, "send one statement at a time")
    READ_ONLY = ("25006", InvalidArgument, "SQL only reads here; change objects through S3 or dwctl")
    NOT_SUPPORTED = ("0A000", InvalidArgument, "`dwctl help sql.md` lists what the language has")
    FORBIDDEN_FUNCTION = ("42501", PermissionDenied, "`dwctl help sql.md` lists the functions that are refused")
    TOO_LONG = ("54000", InvalidArgument, "send long lists and texts as parameters")
    TOO_COMPLEX = ("54001", InvalidArgument, "nest less deeply; WITH gives the parts names")
    INVALID_TEXT = ("22021", InvalidArgument, "send UTF-8 without zero bytes")
    INVALID_NAME = ("42602", InvalidArgument, "a name has 1 to 255 characters, and no control characters")
    NO_SUCH_TABLE = ("42P01", NotFound, "SHOW TABLES lists the tables and views; read('bucket/*.csv') reads files")
    NO_SUCH_COLUMN = ("42703", InvalidArgument, "DESCRIBE lists the columns of a table")
    NO_SUCH_FUNCTION = ("42883", InvalidArgument, "check the name and the types of the arguments")
    INVALID_QUERY = ("42000", InvalidArgument, "DESCRIBE lists the columns of a table, with their types")
    MISSING_PARAMETER = ("42P02", InvalidArgument, "give a value for each parameter")
    SURPLUS_PARAMETER = ("08P01", InvalidArgument, "give values only for the parameters that the text names")
    MIXED_PARAMETERS = ("42601", InvalidArgument, "use one of $name, $1 and ? throughout")
    INVALID_PARAMETER = ("22023", InvalidArgument, "check the type and the range of the value")
    INVALID_READ = ("22023", InvalidArgument, "write read('bucket/prefix/*.parquet'), or read($pattern)")
    INVALID_DATA = ("22000", InvalidArgument, "TRY_CAST and TRY(...) give NULL for a value that does not fit")
    CONVERSION = ("22P02", InvalidArgument, "TRY_CAST gives NULL for a value that does not fit")
    OUT_OF_RANGE = ("22003", InvalidArgument, "cast to a wider type first")
    INVALID_FILE = ("22P04", InvalidArgument, "check that the object has the format that its name says")
    NO_FILES = ("58P01", NotFound, "`dwctl object list` shows the keys; only ** reaches into folders")
    TOO_MANY_FILES = ("54000", InvalidArgument, "write more of the key before the first wildcard")
    FILE_CHANGED = ("40001", Conflict, "run the query again")
    INJECTION = ("42501", PermissionDenied, "send values as parameters; see `dwctl help sql-secure-patterns.md`")
    TIMEOUT = ("57014", DeadlineExceeded, "read fewer files or rows, or ask an admin for more time")
    CANCELLED = ("57014", InvalidArgument, "")
    OUT_OF_MEMORY = ("53200", InvalidArgument, "read fewer columns or rows, or ask an admin for more memory")
    TEMPORARY_SPACE = ("53100", InvalidArgument, "sort or join fewer rows, or ask an admin for more space")
    TOO_MANY_ROWS = ("54000", InvalidArgument, "add LIMIT, aggregate, or have an operator raise sql.rows")
    TOO_MANY_BYTES = ("54000", InvalidArgument, "read fewer files or columns")
    BUSY = ("53300", Busy, "try again in a moment")
    TOO_MANY_FAILURES = ("53400", Busy, "wait a little; queries that succeed are soon no longer delayed")
    ALLOWANCE = ("53400", PermissionDenied, "a new day begins at 00:00 UTC; an operator can raise sql.daily_bytes")
    DISABLED = ("55000", Conflict, "ask another node, or have an operator switch sql.enabled on")
    NO_SANDBOX = ("55000", Conflict, "the node needs Landlock; see `dwctl help harden-a-cluster`")
    NO_SUCH_CURSOR = ("34000", NotFound, "ask the node that ran the query, or run the query again")
    STOPPING = ("57P01", Unavailable, "ask another node")
    PROTOCOL = ("08P01", InvalidArgument, "the client does not keep to PostgreSQL's protocol")
    TLS_NEEDED = ("28000", PermissionDenied, "set sslmode=verify-full; the node needs [tls] sql_certificate")
    WRONG_PASSWORD = ("28P01", Unauthenticated, "give an access key and its secret, or a token's id and the token")
    NO_SUCH_DATABASE = ("3D000", NotFound, "connect with dbname=dwd")
    NO_SUCH_SETTING = ("42704", NotFound, "SHOW ALL lists the settings")
    FIXED_SETTING = ("55P02", InvalidArgument, "SHOW ALL describes the settings")
    NO_SUCH_STATEMENT = ("26000", NotFound, "prepare it first")
    DUPLICATE_STATEMENT = ("42P05", AlreadyExists, "close it first, or choose another name")
    NO_SUCH_PORTAL = ("34000", NotFound, "a portal ends with its transaction")
    DUPLICATE_PORTAL = ("42P03", AlreadyExists, "close it first, or choose another name")
    NO_TRANSACTION = ("25P01", InvalidArgument, "BEGIN starts one")
    IN_TRANSACTION = ("25001", InvalidArgument, "COMMIT or ROLLBACK ends it")
    TRANSACTION_FAILED = ("25P02", InvalidArgument, "send ROLLBACK first")
    NO_SUCH_SAVEPOINT = ("3B001", NotFound, "ROLLBACK ends the whole transaction")
    IDLE = ("57P05", Unauthenticated, "connect again")
    WORKER_LOST = ("58000", Unavailable, "try again; if it happens again, the query may need too much memory")
    INTERNAL = (INTERNAL_STATE, Unavailable, "report this with the text of the query")

    def __new__(cls, *_: object) -> Failure:
        # Members get numbers, so that two with the same facts do not become one.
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
        """Returns the error to raise. `position` counts the characters of the caller's text from 1; 0 is nowhere."""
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


def stopping() -> DwError:
    return Failure.STOPPING.error("this node is shutting down")


def out_of_temporary_space(temporary_bytes: int) -> DwError:
    message = f"the query needs more than {format_bytes(temporary_bytes)} of temporary space"
    hint = "narrow the query; it gets sql.temporary_space, or less while the node's disk is nearly full"
    return Failure.TEMPORARY_SPACE.error(message, hint=hint)


def out_of_memory(memory_bytes: int) -> DwError:
    return Failure.OUT_OF_MEMORY.error(f"the query needs more than {format_bytes(memory_bytes)}")


def sqlstate(error: DwError) -> str:
    """Returns the SQLSTATE of any error: that of its field `sqlstate`, else of its code, else of its class."""
    own = error.fields.get("sqlstate")
    if isinstance(own, str) and len(own) == len(INTERNAL_STATE) and own.isascii() and own.isalnum():
        return own
    of_kind = (_STATE_OF_KIND[kind] for kind in type(error).__mro__ if kind in _STATE_OF_KIND)
    return _STATE_OF_CODE.get(error.code) or next(of_kind, INTERNAL_STATE)


def position(error: DwError) -> int:
    """Returns the character of the caller's text that an error points at, counted from 1, or 0."""
    found = error.fields.get("position")
    return found if isinstance(found, int) and found > 0 else 0


def stale_table(table: str, verb: str) -> Unavailable:
    """A result has no place for a warning, so a table that may lack its newest rows is refused."""
    message = f"the table {table} may lack its newest rows, because its group has no quorum"
    return Unavailable("sql.stale_table", message, hint=f"`{verb}` shows what this node has, and says how old it is")


def silent(nodes: Sequence[str]) -> Unavailable:
    """Refuses a table whose rows lie on silent nodes. A sum without their rows would look like one over all nodes."""
    hint = f"start them, or go without their rows: add node <> '{nodes[0]}'"
    return Unavailable("sql.node_silent", f"rows lie on nodes that do not answer: {first_few(nodes)}", hint=hint)
