"""Whether backups hold a table of the control group or a kind of record, and if not, why."""

from __future__ import annotations

from enum import Enum

from dwd.base.frozen import frozen


class Resumed(Enum):
    """When a restored record begins to act. Until then it is paused, so that a rehearsal disturbs nobody."""

    AT_ONCE = "at once"
    ON_CONNECT = "on connect"
    """It sends to other servers."""
    ON_TAKE_OVER = "on take-over"
    """It writes to the repositories of the lost cluster."""


@frozen(kw_only=False)
class Saved:
    """Backups hold it. Records are copied with their secrets, and `noun` is what people call one."""

    noun: str
    resumed: Resumed = Resumed.AT_ONCE
    progress: tuple[str, ...] = ()
    """Fields that change by themselves. They are not saved, so that control is not archived again for them."""
    bucket_stamp: str = ""
    """The field that holds the `created` of a bucket. A restore puts that of the restored bucket there."""
    merged: bool = False
    """Control adds what is written to what the record has, so it is restored also where there is one."""


@frozen(kw_only=False)
class LeftOut:
    """Backups lack it. Where the lost cluster had some, a restore tells operators `to_do`."""

    reason: str
    to_do: str = ""


HISTORY = LeftOut("It records the history of the lost cluster.")
DERIVED = LeftOut("A cluster recomputes it automatically.")
TEMPORARY = LeftOut("It belongs to work that ended with the lost cluster.")
