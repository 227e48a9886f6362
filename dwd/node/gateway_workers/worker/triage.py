"""Decides which requests a gateway worker handles itself, and which it forwards to the daemon.

A worker handles only frequent operations that need neither another region nor a backup.

Invariant: a request is never served at a weaker consistency level than its bucket requires. The bucket's settings may
change after the decision, so that the request needs a component that only the daemon has. The request then fails, and
the client is told to retry.
"""

from dwd.api.points import GUARDED_BUCKETS
from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.core.routing import Operation
from dwd.base.errors import DwError, Unavailable
from dwd.base.ids import CONTROL_GROUP
from dwd.base.regions import Federation
from dwd.base.replication import Consistency, RpoGuard
from dwd.base.upload_ids import find_upload_region
from dwd.features.audit.recording.hook.levels import Levels
from dwd.meta.core.control.commands import NO_QUOTA, Holder
from dwd.meta.core.control.rows import BucketRow, BucketState
from dwd.meta.store.guest import GuestDatabases
from dwd.meta.view import ControlView
from dwd.net.middleware.request import Audit, Effect
from dwd.node.features import FEATURES
from dwd.objects.consistency import HEADER
from dwd.objects.read_through import open_seeding
from dwd.runtime import lazy

FREQUENT = frozenset(
    {
        Operation.GET_OBJECT,
        Operation.HEAD_OBJECT,
        Operation.PUT_OBJECT,
        Operation.POST_OBJECT,
        Operation.DELETE_OBJECT,
        Operation.DELETE_OBJECTS,
        Operation.LIST_OBJECTS,
        Operation.LIST_OBJECTS_V2,
        Operation.LIST_VERSIONS,
        Operation.CREATE_UPLOAD,
        Operation.UPLOAD_PART,
        Operation.COMPLETE_UPLOAD,
    }
)
_CHECKED_LATE = frozenset({Operation.POST_OBJECT, Operation.DELETE_OBJECTS})
"""The operations whose caller or object keys are known only after the request body has been read."""
_CONDITIONAL = frozenset({Operation.PUT_OBJECT, Operation.DELETE_OBJECT, Operation.COMPLETE_UPLOAD})
_CONDITION_HEADERS = frozenset(
    {"if-match", "if-none-match", "x-amz-if-match-last-modified-time", "x-amz-if-match-size"}
)
_READ_EFFECTS = frozenset({Effect.READ, Effect.LIST})


class Triage:
    """Decides whether the worker or the daemon handles a request.

    It also implements `dwd.objects.restores_port.Restores`, in case a restore from a backup begins during a request.
    """

    def __init__(self, view: ControlView, databases: GuestDatabases) -> None:
        self._view, self._databases = view, databases
        self._levels = Levels()

    def can_handle_locally(self, head: RequestHead, operation: Operation) -> bool:
        """Returns whether the worker can handle the request itself. If in doubt, returns False."""
        if operation not in FREQUENT or CONTROL_GROUP not in self._databases.sound or not head.bucket.isascii():
            return False
        try:
            row = self._view.bucket(head.bucket[:64])  # a longer name is no bucket's, and must not fill the cache
            if row is None or row.state is not BucketState.ACTIVE or self._view.restore_targets().includes(row.name):
                return False
            if operation in _CHECKED_LATE and self.needs_daemon_check(row.name, Effect.WRITE):
                return False
            federation = self._view.federation()
            if federation is not None and find_upload_region(head.query.get("uploadId", ""), federation):
                return False
            may_ask_others = HEADER in head.headers or _is_conditional_write(head, operation)
            return federation is None or (not may_ask_others and self._needs_no_other_region(federation, row))
        except DwError:
            return False

    def needs_daemon_check(self, bucket: str, effect: Effect) -> bool:
        """Returns whether the daemon has to check or record the access."""
        level = self._levels.get_level(self._view.topology(), bucket)
        return level > (Audit.WRITES if effect in _READ_EFFECTS else Audit.OFF) or is_guarded(self._view, bucket)

    async def find(self, *_: object, **__: object) -> None:
        """Always raises Unavailable, so that the client retries. Only the daemon can look up objects in a backup."""
        raise Unavailable("restore.not_here_yet", "a restore has just started", hint="retry the request")

    require_complete = require_buckets = find

    async def cover(self, row: BucketRow, *_: object, **__: object) -> bool:
        """Returns whether a restore may concern the bucket."""
        return self._view.restore_targets().includes(row.name)

    async def unplaced(self, row: BucketRow, *_: object, **__: object) -> None:
        """Raises Unavailable if a restore into the bucket is running, or has stopped without finishing."""
        if await self.cover(row):
            await self.find()

    async def has_unplaced(self, row: BucketRow, **_: object) -> bool:
        """Returns whether objects may still await restoring. This is assumed during any unfinished restore."""
        return await self.cover(row)

    def _needs_no_other_region(self, federation: Federation, row: BucketRow) -> bool:
        view, settings = self._view, self._view.replication(row.name)
        return (
            settings.consistency in {Consistency.LOCAL, Consistency.EVENTUAL}
            and settings.rpo_guard is RpoGuard.OFF
            and not settings.read_through
            and view.get_strong_config(row.name) is None
            and not open_seeding(view, federation.own, settings, row.name)
            and view.federal_quota(Holder.BUCKET, row.name) is view.federal_quota(Holder.USER, row.owner) is NO_QUOTA
        )


def is_guarded(view: ControlView, bucket: str) -> bool:
    return any(applies(view, bucket) for applies in _GUARDS)


_EXTENSIONS = (one for feature in FEATURES for one in feature.extensions)
_GUARDS = [lazy.load_now(one.reference) for one in _EXTENSIONS if one.point is GUARDED_BUCKETS]


def _is_conditional_write(head: RequestHead, operation: Operation) -> bool:
    """DeleteObjects has its conditions in the body, so its handler forwards it if it finds any."""
    return operation in _CONDITIONAL and any(name in head.headers for name in _CONDITION_HEADERS)
