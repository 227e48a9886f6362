"""Durable jobs: long-running work that any node can resume after the node that ran it dies.

Other code starts and manages jobs through `store.JobStore`. `runner.JobRunner` leases the jobs and runs their steps.
"""
