"""Conflict-free replicated data types: values that converge, however often and in whatever order regions merge them.

Nothing here uses a database, the network or a clock. The Raft state machines (`dwd.meta.core`) call `register.merge`
and `notes.merge_notes` to apply another region's writes.
"""
