"""Tracks service level objectives: counts requests and time, computes error budgets, and reports on each month.

Requests are counted in `core.meter`, and `collector` sends the counts to the control group. `reader` answers queries.
"""
