"""Measures the load of shards, and splits, merges and moves them.

Automatic changes start in `balancer_worker`. The jobs that make a change are in `split`, `merge` and `move`.
"""
