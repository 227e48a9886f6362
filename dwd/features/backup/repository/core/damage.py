"""Builds the errors for missing, damaged and unsupported repository files.

Each error has the file's path in `fields["file"]`.
"""

from dwd.base.errors import Corrupt, VersionRefused

_HINT = "recover the file from a copy, or use another backup; run `dwctl backup verify` to see what is affected"
MISSING = "repository.missing"
DAMAGE = (Corrupt, VersionRefused)
"""What reading a damaged file raises. A flipped bit in its header can look like a newer format."""


def is_repository_damage(error: Corrupt) -> bool:
    """Returns whether an error is about a repository's file, and not about the cluster's own data."""
    return error.code.startswith("repository.")


def make_missing_error(path: str) -> Corrupt:
    """Returns the error for a file that must exist and does not."""
    hint = f"if a prune ran in the meantime, retry; otherwise {_HINT}"
    return Corrupt(MISSING, f"{path} is missing from the repository", hint=hint, file=path)


def make_damaged_error(path: str, how: str = "was modified, truncated or replaced") -> Corrupt:
    """Returns the error for a file that is not what was written."""
    return Corrupt("repository.damaged", f"{path} {how}", hint=_HINT, file=path)


def add_affected_objects(error: Corrupt, objects: str) -> Corrupt:
    """Returns a copy of the error that also names the objects which need the file."""
    return (
        Corrupt(error.code, f"{error.message}; this affects {objects}", hint=error.hint, **error.fields)
        if objects
        else error
    )


def make_unlisted_error(path: str) -> Corrupt:
    """Returns the error for a file that exists although the repository's storage does not list it."""
    hint = "repair the target before you prune"
    return Corrupt("repository.unlisted", f"{path} exists, but the target does not list it", hint=hint, file=path)


def make_too_new_error(path: str, found: int) -> VersionRefused:
    """Returns the error for a file of a format that this release does not know."""
    message = f"{path} has format {found}, which is too new for this release"
    return VersionRefused("repository.newer_format", message, hint="use a newer release of dwd", file=path)
