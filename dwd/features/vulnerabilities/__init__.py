"""Finds known vulnerabilities in the dependencies of dwd.

A node's own scan starts in `startup`, dwctl's in `inputs`, and calls enter at `api.servicer`.
"""
