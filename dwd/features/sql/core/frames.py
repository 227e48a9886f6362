"""Defines the protocol between the daemon and its SQL query worker processes.

A worker receives its task and returns its result on its control socket (`line`). It also has several data sockets
(`lanes`). On each data socket, it sends one request for file or table data at a time, and waits for the reply. All
sockets carry frames:

    | kind: 1 byte | number: 4 bytes | length: 4 bytes | payload |

Invariants: the daemon never unpickles anything from a worker. A worker sends only JSON, UTF-8, numbers, and rows that
the daemon forwards without decoding. Only the task is a pickle, and it goes from the daemon to the worker. Each kind of
frame has a size limit.
"""

import struct
from enum import IntEnum, StrEnum

from dwd.base.errors import FieldValue
from dwd.base.frozen import frozen
from dwd.base.units import KIB, MIB
from dwd.features.sql.core.catalogue import Catalogue, File
from dwd.features.sql.core.findings import InjectionFinding
from dwd.features.sql.core.statements import Limits, Statement

HEADER = struct.Struct("!BII")
RANGE = struct.Struct("!QI")
"""The start of a READ frame's payload: the offset and length to read. The file's path follows."""
COMMAND = struct.Struct("!?Q")
"""The format of a command to the template process, which forks the query workers.

The first field says whether to fork a worker or to end one. The second is the worker's number.
"""

LANES = 8
RANGE_BYTES_MAX = 4 * MIB
BATCH_BYTES_MAX = 128 * MIB
"""The size limit of a batch. Only a single very large row comes close to it."""
NOTICES_MAX, NOTICE_CHARACTERS_MAX = 10, 1500
FRACTION_WHOLE = 1_000_000


class Kind(IntEnum):
    """The kinds of frames."""

    READY = 1
    ORDER = 2
    FINDINGS = 3
    HEAD = 4
    BATCH = 5
    """A batch of rows. The frame's number is the row count."""
    FRACTION = 6
    """A progress report. The frame's number is the progress, out of FRACTION_WHOLE."""
    DONE = 7
    """The query has finished. The payload is the plan, if it was requested."""
    FAILED = 8
    FIND = 9
    READ = 10
    SCAN = 11
    """Opens a scan. The reply's number identifies the scan."""
    NEXT = 12
    """Requests the next page of the scan that the frame's number identifies."""
    REPLY = 13
    EXHAUSTED = 14
    NOTICE = 15
    """A notice for the query's summary. The payload is its text."""


LINE_BYTES_MAX = {
    Kind.READY: KIB,
    Kind.FINDINGS: 512 * KIB,
    Kind.HEAD: 512 * KIB,
    Kind.BATCH: BATCH_BYTES_MAX,
    Kind.FRACTION: 0,
    Kind.NOTICE: 4 * NOTICE_CHARACTERS_MAX,
    Kind.DONE: MIB,
    Kind.FAILED: 32 * KIB,
}
LANE_BYTES_MAX = {Kind.FIND: 16 * KIB, Kind.READ: 16 * KIB, Kind.SCAN: 512 * KIB, Kind.NEXT: 0}


class Protection(StrEnum):
    """The parts of the sandbox that depend on the kernel and on the daemon's privileges."""

    OWN_USER = "own-user"
    EMPTY_ROOT = "empty-root"
    NO_NETWORK = "no-network"
    LANDLOCK = "landlock"
    NO_NEW_PRIVILEGES = "no-new-privileges"
    NO_FORKS = "no-forks"
    LOW_PRIORITY = "low-priority"
    FIRST_TO_KILL = "first-to-kill"


@frozen
class Ready:
    """A worker's first message. The worker sends it before it receives any user input, so the daemon can trust it."""

    process: int
    protections: frozenset[Protection]


@frozen
class WorkerTask:
    """The single query that a worker runs."""

    statement: Statement
    catalogue: Catalogue
    limits: Limits


@frozen
class Findings:
    """The suspected SQL injections that a worker reports.

    The daemon answers none of the worker's data requests until it has evaluated these findings.
    """

    findings: tuple[InjectionFinding, ...]


@frozen
class Found:
    """The reply to FIND."""

    files: tuple[File, ...]


@frozen
class Failed:
    """A DwError, in the form in which a worker sends it to the daemon."""

    kind: str
    code: str
    message: str
    hint: str
    fields: dict[str, FieldValue]
    origin: str = ""
    """Where an internal error occurred. This goes to the daemon's log, never to the caller."""
