"""Implements the state machine of the metadata shards, which are Raft groups numbered from 1.

Each shard stores the metadata of the objects, blocks and uploads in one range of (bucket, key).
"""
