"""Tracks service level objectives (SLOs), computes their error budgets, and writes monthly reports.

`dwd.base.slo.meter` counts requests. `collector` sends the counts to the control group, which is the Raft group for
cluster-wide state. `outage_recorder` adds the times in which no node served. `reader` answers queries.
"""
