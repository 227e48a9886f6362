"""The worker that counts the buckets, and the API method that returns the count."""

from dwd.base.versions import Versioning
from dwd.features.context import FeatureContext, per_node
from dwd.pb.admin.v1 import unversioned_pb2 as pb  # type: ignore[attr-defined, unused-ignore]
from dwd.runtime.observability.metrics import Audience, gauge
from dwd.runtime.worker import Progress

BUCKETS = gauge("dwd.unversioned.buckets", "Buckets that keep no versions", "{bucket}", needed_by=Audience.ON_CALL)


class Counter:
    name, idle_seconds = "unversioned.count", 5.0

    def __init__(self, context: FeatureContext) -> None:
        self._view, self._count = context.meta.view, 0
        context.stack.callback(BUCKETS.watch(lambda: self._count))

    async def work(self) -> Progress:
        self._count = sum(row.versioning is not Versioning.ENABLED for row in self._view.buckets())
        return Progress.IDLE

    async def Count(self, _request: object, _call: object) -> object:  # noqa: N802 - the proto names it
        return pb.UnversionedCount(buckets=self._count)


counter = per_node(Counter)


def workers(context: FeatureContext) -> tuple[Counter]:
    return (counter(context),)
