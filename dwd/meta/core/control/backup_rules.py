"""Defines the types that declare whether backups include a piece of cluster-wide state, and if not, why.

Such a piece is a table or a kind of record in the control Raft group. "The lost cluster" is the cluster that wrote the
backup being restored.
"""

from enum import Enum

from dwd.base.frozen import frozen


class Resumed(Enum):
    """When a restored record takes effect. Until then it is paused, so that a test restore has no side effects."""

    AT_ONCE = "at once"
    ON_CONNECT = "on connect"
    """Paused until the operator enables outgoing connections. For records that send data to other servers."""
    ON_TAKE_OVER = "on take-over"
    """Paused until this cluster takes over the lost cluster's backup repositories. For records that write to them."""


@frozen(kw_only=False)
class Saved:
    """Marks data that backups include, with its secrets. `noun` names one item in messages."""

    noun: str
    resumed: Resumed = Resumed.AT_ONCE
    progress: tuple[str, ...] = ()
    """The fields that change automatically. Backups omit them, so that their changes do not trigger a new backup."""
    bucket_stamp: str = ""
    """The field that holds a bucket's creation timestamp. A restore sets it to the restored bucket's timestamp."""
    merged: bool = False
    """Whether writes are merged into the record. Such a record is restored even if the cluster already has it."""
    in_drills: bool = True
    """Whether a recovery drill restores the record. It must omit those that would lock out its own operator."""


@frozen(kw_only=False)
class LeftOut:
    """Marks data that backups omit.

    If the lost cluster had such data, a restore shows the instructions in `to_do` to the operator.
    """

    reason: str
    to_do: str = ""


HISTORY = LeftOut("It records the history of the lost cluster.")
DERIVED = LeftOut("A cluster recomputes it automatically.")
TEMPORARY = LeftOut("It belongs to work that ended with the lost cluster.")
