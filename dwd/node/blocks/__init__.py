"""Connects the block store to this node's devices and to the cluster's metadata."""
