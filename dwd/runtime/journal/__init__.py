"""Implements a write-ahead journal, with group commit and recovery from a torn last write.

The journal is a series of segment files that hold batches of checksummed records (frames). Use `writer` to append,
`reader` to read, and `recovery` after a restart. The journal's owner supplies a `SegmentPolicy`, which sets the paths
and sizes of the segments.
"""
