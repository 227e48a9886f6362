"""Tracks the health of regions, and moves clients from one region to another (docs/regions.md#how-failover-works).

Jobs enter at `kinds`. `region_prober` and `auto_failover` run in the background.
"""
