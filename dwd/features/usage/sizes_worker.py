"""Exports the sizes of the largest buckets. Only the control group's leader does, so each bucket has one series."""

from collections import Counter

from dwd.base.ids import CONTROL_GROUP
from dwd.features.context import FeatureContext
from dwd.features.trash.survey import FOLDED, Survey
from dwd.runtime.observability import metrics
from dwd.runtime.observability.busiest import NAMED_MAX, OTHER
from dwd.runtime.observability.metrics import Audience, Reading
from dwd.runtime.worker import UNTIL_CHANGE, Progress

SAMPLE_SECONDS = 10.0
SECONDS_PER_BUCKET = 0.005
REMOTE_SECONDS = 600.0
"""How often shards without a replica on this node are read. That wakes them."""
_SIZE = metrics.gauge(
    "dwd.bucket.size",
    f"Size of all versions, unfinished uploads and trash, for the {NAMED_MAX} largest buckets and the rest",
    "By",
    labels=("bucket",),
    needed_by=Audience.PLANNERS,
)


class BucketSizeWorker:
    name = "usage.sizes"
    quiet_seconds = UNTIL_CHANGE

    def __init__(self, context: FeatureContext) -> None:
        self._meta, self._survey = context.meta, Survey(context, with_parts=True)
        self._sizes: dict[str, int] = {}
        self.idle_seconds = SAMPLE_SECONDS

    def read_gauge(self) -> Reading:
        return [(size, {"bucket": bucket}) for bucket, size in self._sizes.items()]

    async def work(self) -> Progress:
        """Measures all buckets. While a shard cannot be read, no size is exported."""
        if not self._meta.leads(CONTROL_GROUP) or await self._survey.refresh(remote_seconds=REMOTE_SECONDS):
            self._sizes = {}
            return Progress.IDLE
        sizes = Counter[str]()
        for usage in self._survey.list_usage():
            sizes[usage.bucket] += usage.bytes + usage.upload_bytes
        for total in self._survey.list_totals():
            sizes[OTHER if total.bucket.startswith(FOLDED) else total.bucket] += total.size
        self._sizes = keep_largest(sizes)
        self.idle_seconds = SAMPLE_SECONDS + SECONDS_PER_BUCKET * (len(sizes) + self._survey.count_unnamed())
        return Progress.IDLE


def keep_largest(sizes: Counter[str]) -> dict[str, int]:
    """Returns the sizes of the largest buckets, and under OTHER the sum of the rest."""
    largest = {bucket: size for bucket, size in sizes.most_common(NAMED_MAX) if size and bucket != OTHER}
    return largest | {OTHER: sizes.total() - sum(largest.values())}


def build_workers(context: FeatureContext) -> tuple[BucketSizeWorker]:
    worker = BucketSizeWorker(context)
    context.stack.callback(_SIZE.watch(worker.read_gauge))
    return (worker,)
