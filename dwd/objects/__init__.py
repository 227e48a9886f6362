"""Buckets and objects: the only place that ties metadata to blocks.

Requests enter at `service.ObjectService`, which implements `ports.Objects`. Writes go on to `put`, reads to `read`.
"""
