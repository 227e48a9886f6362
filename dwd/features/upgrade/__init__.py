"""Upgrades a cluster one release at a time, without downtime.

An upgrade first moves every node to the new release. A separate step, finalization, then enables the new release's data
formats. The nodes can be rolled back before that step, and after it only if every migration is reversible.

The modules `roll`, `rollback` and `finalize` hold the jobs' entry points. `service` handles requests to pause or
resume.
"""
