"""Operates one region: drains nodes, splits shards, checks fault tolerance goals, and performs failovers.

An operator's request runs as a job, such as those in `decommission.drain`. Automatic changes begin in
`sharding.balancer_worker` and `survival.autopilot`.
"""
