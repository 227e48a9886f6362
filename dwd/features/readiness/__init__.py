"""Collects each feature's configuration for the failover readiness check.

The findings of that check are also shown in `dwctl doctor`.
"""
