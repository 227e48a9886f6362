"""Copies metadata that no other node has onto this node's devices, and restores it from there."""
