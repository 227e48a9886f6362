"""Replicates objects between the regions of a federation.

It does not decide who belongs (`dwd.regions.membership`), nor which of two writes wins (`dwd.base.crdt`, in the state
machine).
Changes leave by `dwd.regions.replication.sender` and enter by `dwd.regions.replication.receiver`.
"""
