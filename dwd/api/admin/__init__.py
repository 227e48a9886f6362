"""The admin API, with which operators manage the cluster, its users, buckets and background work.

A call passes the role check in `access` and then `rpc.middleware`, and enters a servicer in `rpc`.
"""
