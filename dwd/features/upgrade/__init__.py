"""Upgrades a cluster one release at a time, without downtime. It can roll back until the upgrade is finalized.

Jobs enter in `roll`, `rollback` and `finalize`. Requests to pause or resume enter in `service`.
"""
