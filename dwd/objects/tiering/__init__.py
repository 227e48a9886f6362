"""Implements storage classes whose data blocks are stored on a remote S3 server.

The entry point is `remote_tiers.RemoteTiers`.
"""
