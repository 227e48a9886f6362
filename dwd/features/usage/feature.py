"""Declares the service behind `dwctl du`, and the worker that measures the buckets."""

from dwd.api.plugins.access import LIST_OBJECTS, READ
from dwd.api.plugins.feature import Feature, Service, WorkerSpec

FEATURE = Feature(
    name="usage",
    needs=("trash",),
    services=(
        Service(
            name="DiskUsage",
            proto="usage",
            build="dwd.features.usage.api:DiskUsageServicer",
            access={"ListBucketUsage": READ, "ListFolderUsage": LIST_OBJECTS},
        ),
    ),
    workers=(WorkerSpec("usage.sizes", "dwd.features.usage.sizes_worker:build_workers"),),
)
