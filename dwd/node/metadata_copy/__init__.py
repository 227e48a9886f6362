"""Keeps a copy of the metadata that no other node has on this node's devices, and restores it."""
