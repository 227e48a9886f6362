"""Tracks the health of regions, and moves clients from one region to another (docs/regions.md#failover-and-drills).

Jobs enter at `kinds`. `region_prober` and `auto_failover` run in the background.
"""
