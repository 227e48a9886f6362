"""Replicates users, access keys and buckets between the regions of a federation.

Changes leave by `sender` and enter by `receiver`. The merge rules are in `dwd.meta.core.control.replication`.
"""
