"""A write-ahead journal: batches of checksummed frames, group commit, and recovery from a torn tail.

Writes enter at `writer`, reads at `reader`, and a restart at `recovery`. Each user supplies a `SegmentPolicy`.
"""
