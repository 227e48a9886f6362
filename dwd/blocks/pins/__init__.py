"""Keeps garbage collection from deleting the blocks that running downloads still need. Such blocks are *pinned*."""
