"""Declares the service behind `dwctl du`, and the worker that measures the buckets."""

from dwd.api.plugins.feature import Feature, WorkerSpec, declare_service

FEATURE = Feature(
    name="usage",
    needs=("trash",),
    services=(declare_service("DiskUsage", "dwd.features.usage.api:DiskUsageServicer"),),
    workers=(WorkerSpec("usage.sizes", "dwd.features.usage.sizes_worker:build_workers"),),
)
