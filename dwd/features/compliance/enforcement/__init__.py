"""Enforces compliance frameworks on every API, tests that enforcement, and keeps the history of each check.

`enforcer` checks each request. `worker` runs the periodic checks.
"""
