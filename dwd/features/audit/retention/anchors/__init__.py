"""Stores Merkle roots outside the cluster, so that even the holder of the signing key cannot rewrite the audit log."""
