"""Stores the multi-region state in the control Raft group.

This is the config of the federation (the set of cooperating regions), and the users, keys and buckets that they share.
"""
