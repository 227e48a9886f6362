"""Finds known vulnerabilities in the dependencies of dwd.

A node's own scan starts in `watch`, dwctl's in `inputs`, and calls enter at `rpc.servicer`.
"""
