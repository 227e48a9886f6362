"""The errors for what is wrong in a repository. Each names its file in `fields["file"]`."""

from __future__ import annotations

from dwd.base.errors import Corrupt, VersionRefused

_HINT = "put the file back from a copy, or use another backup; `dwctl backup verify` says what is affected"
MISSING = "repository.missing"


def missing(path: str) -> Corrupt:
    """Returns the error for a file that must exist and does not."""
    hint = f"if a prune ran meanwhile, begin again; otherwise {_HINT}"
    return Corrupt(MISSING, f"{path} is missing from the repository", hint=hint, file=path)


def damaged(path: str, how: str = "was altered, cut short or exchanged") -> Corrupt:
    """Returns the error for a file that is not what was written."""
    return Corrupt("repository.damaged", f"{path} {how}", hint=_HINT, file=path)


def unlisted(path: str) -> Corrupt:
    """Returns the error for a file that exists although the target's listing leaves it out."""
    hint = "have the target repaired, and do not prune before that"
    return Corrupt("repository.unlisted", f"{path} exists, but the target does not list it", hint=hint, file=path)


def too_new(path: str, found: int) -> VersionRefused:
    """Returns the error for a file of a format that this release does not know."""
    message = f"{path} has format {found}, which is newer than this release"
    return VersionRefused("repository.newer_format", message, hint="read it with a newer dwd", file=path)
