"""Durable jobs: long-running work that any node can resume after its runner dies.

Calls enter through `store.JobStore`. `runner.JobRunner` leases the jobs and runs their steps.
"""
