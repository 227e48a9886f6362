"""Enforces compliance frameworks on every API, tests that enforcement, and keeps the history of each check.

A request enters at `enforcer`. `worker` runs the periodic checks.
"""
