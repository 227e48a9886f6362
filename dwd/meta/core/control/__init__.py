"""Implements the state machine of the control group (group 0), the Raft group for cluster-wide state.

It stores the topology, data placement tables (layouts), buckets, users, keys, settings and the shard map.
"""
