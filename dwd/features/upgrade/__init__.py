"""Upgrades a cluster one release at a time, without downtime. It can roll back until the upgrade is finalized.

The modules `roll`, `rollback` and `finalize` hold the jobs' entry points. `service` handles requests to pause or
resume.
"""
