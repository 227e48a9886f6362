"""Replication between regions: membership, CRDT replication, strong buckets, conflicts, and failover.

Local writes leave through `replication.sender`. Calls from other regions enter at `membership.rpc.links`, and their
writes at `replication.receiver`.
"""
