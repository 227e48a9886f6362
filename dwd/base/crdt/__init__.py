"""Conflict-free replicated data types: values that converge, however often and in whatever order regions merge them.

Nothing here uses tables, the network or a clock. The state machines (`dwd.meta.core`) enter at `register.merge` and
`notes.merge_notes` to apply another region's writes.
"""
