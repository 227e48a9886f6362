"""Keeps everybody but admins out of the bucket that holds the audit archive."""

from functools import partial
from typing import Any

from dwd.api.plugins.access import EVERYBODY, PREFIX, role_name
from dwd.api.plugins.registry import METHODS
from dwd.base.errors import PermissionDenied
from dwd.features.audit.retention.archive import BUCKET_PREFIX, is_audit_archive
from dwd.meta.core.control.rows import Role
from dwd.meta.view import ControlView
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Effect, Request

_START_JOB, _SET_QUOTA = "Jobs/StartJob", "Lifecycle/SetQuota"
_JOBS_ON_CONTENTS = frozenset(
    {"bucket.copy", "bucket.empty", "bucket.import", "bucket.mirror", "object.delete", "trash.restore"}
)
"""The kinds of background jobs that read, write or delete a bucket's objects.

Other kinds only maintain a bucket's storage. They are allowed on the archive, because operators need them to remove a
node.
"""


def install_archive_guard(middleware: Middleware, view: ControlView) -> None:
    middleware.add_check(partial(guard_audit_archive, view), lambda bucket: bucket.startswith(BUCKET_PREFIX))


def guard_audit_archive(view: ControlView, request: Request) -> None:
    """Rejects non-admin access to the audit archive, and anyone's change to the legal hold of one of its objects.

    This is a middleware check. Raises PermissionDenied audit.sealed.
    """
    if request.message is None and not request.bucket.startswith(BUCKET_PREFIX):
        return
    if not any(is_audit_archive(view, name) for name in _list_accessed_buckets(request)):
        return
    if request.action == "PutObjectLegalHold":
        message = "the legal hold on the audit archive cannot be changed for individual objects"
        raise PermissionDenied("audit.sealed", message, hint="use `dwctl audit hold`")
    if request.role != role_name(Role.ADMIN):
        message = "this bucket stores the audit archive; only admins can read or change it"
        raise PermissionDenied("audit.sealed", message, hint="as an auditor, use `dwctl audit export`")


def _list_accessed_buckets(request: Request) -> list[str]:
    """Returns the buckets whose objects or configuration the request would read or change."""
    action, access = request.action, METHODS.get(PREFIX + request.action)
    if action == _START_JOB:
        job: Any = request.message
        return [text.partition("/")[0] for text in job.arguments.values()] if job.kind in _JOBS_ON_CONTENTS else []
    if action == _SET_QUOTA:  # the owner has the bucket's name, and a full quota would stop the sealing
        return [request.bucket, request.target]
    tells_no_contents = request.effect in {Effect.LOOK, Effect.LIST} or (access and access.roles == EVERYBODY)
    return [] if tells_no_contents or action.startswith("Geo/") else [request.bucket]
