"""Compliance: data `classification`, `enforcement` of a framework's controls, and `reports` for auditors.

Requests are checked in `enforcement.enforcer`. Calls of operators enter at the `api` of each part.
"""
