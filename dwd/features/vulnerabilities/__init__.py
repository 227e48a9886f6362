"""Finds known vulnerabilities in the dependencies of dwd.

`startup` sets up a node's own scans, `inputs` prepares dwctl's scans, and `api.servicer` handles admin calls.
"""
