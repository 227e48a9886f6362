"""Defines the interface and the stored record of an anchor: an external service that attests the log's Merkle roots."""

from collections.abc import AsyncGenerator
from enum import StrEnum
from typing import Protocol

from dwd.base.formats.audit.roots import Root
from dwd.base.frozen import frozen
from dwd.features.audit.retention.settings import YEARS_MIN
from dwd.meta.records import zero_padded_name

CALL_SECONDS = 20.0
Position = tuple[tuple[str, str], ...]
"""A pagination marker for listing object versions on a remote S3 server. It is empty for the first page."""


class AnchorKind(StrEnum):
    REGION = "region"
    REMOTE = "remote"
    TIMESTAMP = "timestamp"


@frozen
class AnchorRow:
    kind: AnchorKind
    place: str
    """Where the roots are stored, depending on `kind`.

    It is a region's name, `<name of a remote S3 server>/<bucket>[/<prefix>]`, or the URL of a timestamping authority.
    """
    authority: bytes = b""
    """The certificates (PEM) that time stamps must chain to."""
    added_ms: int = 0
    anchored: int = 0
    """The number of the newest root that the anchor accepted."""
    anchored_ms: int = 0
    error: str = ""
    """Why the last attempt to store a root or to extend the object locks failed."""
    restarts: int = 0
    """The number of audit log restarts. Each restart begins a new log, whose roots are stored separately."""
    years: int = YEARS_MIN
    """The object lock period of the roots on a remote S3 server, in years.

    After a change, the locks of stored roots are extended page by page. `relock_at` is the next page, or None when all
    are done.
    """
    relock_at: Position | None = None


class Anchor(Protocol):
    """An external witness of signed roots. Roots are hash-chained, so each one attests all earlier ones."""

    async def deposit(self, root: Root) -> None:
        """Stores the root with the anchor. It is idempotent. Raises DwError."""
        ...

    def held(self) -> AsyncGenerator[tuple[int, bytes]]:
        """Yields the number and the digest of each root that the anchor holds. Raises DwError.

        The newest root is not enough, because someone who rewrote the log could also anchor its new root.
        """
        ...


def file_stem(root: Root) -> str:
    """Returns a root's file name without its suffix. `dwd.base.formats.audit.verifier.read_anchor` parses it."""
    return f"{zero_padded_name(root.number)}-{root.digest.hex()}"


def log_name(name: str, restarts: int) -> str:
    """Returns the name under which an anchor stores this log's roots.

    Root numbers begin at 1 again after a restart of the audit log, so each restart gets its own name.
    """
    return f"{name}.{restarts}" if restarts else name
