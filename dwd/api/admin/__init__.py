"""The admin API, with which operators manage the cluster, its users, buckets and background work.

A call's role is checked against `dwd.api.plugins.access`. The call then passes through `rpc.middleware`, and reaches a
servicer in `rpc`.
"""
