"""The errors that the Python client raises. Each has a stable `code`, a `message`, a `hint` and `fields`."""

from dwd.base.errors import (
    AlreadyExists,
    Busy,
    Conflict,
    Corrupt,
    DeadlineExceeded,
    DwError,
    InvalidArgument,
    NoSpace,
    NotFound,
    OutcomeUnknown,
    PermissionDenied,
    SafetyRefused,
    StorageFailed,
    Unauthenticated,
    Unavailable,
    VersionRefused,
)

__all__ = [
    "AlreadyExists",
    "Busy",
    "Conflict",
    "Corrupt",
    "DeadlineExceeded",
    "DwError",
    "InvalidArgument",
    "JobFailed",
    "NoSpace",
    "NotFound",
    "OutcomeUnknown",
    "PermissionDenied",
    "SafetyRefused",
    "StorageFailed",
    "Unauthenticated",
    "Unavailable",
    "VersionRefused",
    "WaitTimeout",
]


class JobFailed(DwError):
    """A job failed. `code` is the code of the error that ended the job, and `fields["job"]` is the job's ID."""


class WaitTimeout(DwError):
    """The cluster responds, but a condition was not met in time."""
