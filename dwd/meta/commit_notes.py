"""Tells a caller whose request fails on a stale replica that the request has already committed a change.

A node that cannot apply entries still commits through the leader, but then cannot read its own change.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass

from dwd.base.errors import Unavailable


@dataclass(slots=True)
class _Note:
    has_committed: bool = False


_note = ContextVar[_Note | None]("commit_note", default=None)


def note_commit() -> None:
    """Records that the control group has acknowledged a command. Does nothing outside of `report_commits`."""
    if (note := _note.get()) is not None:
        note.has_committed = True


@contextmanager
def report_commits() -> Iterator[None]:
    """Rewrites the error meta.control_stale if the enclosed work has committed a command."""
    token = _note.set(note := _Note())
    try:
        yield
    except Unavailable as error:
        if note.has_committed and error.code == "meta.control_stale" and "committed" not in error.fields:
            error.message = f"a change was committed, but {error.message}"
            error.hint, error.fields["committed"] = "check the result on another node", True
        raise
    finally:
        _note.reset(token)
        if note.has_committed:
            note_commit()  # a call such as `apply` makes other calls
