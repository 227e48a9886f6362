"""Operating one region: draining nodes, splitting shards, meeting survival goals, and failing over.

An operator's request enters as a job, such as `decommission.drain`. Automatic changes begin in
`sharding.balancer_worker` and `survival.autopilot`.
"""
