"""Describes data that intentionally has no redundancy, for dwctl and the console."""

from dwd.base.units import counted


def describe_single_copies(buckets: int, nodes: int, blocks: int = 0) -> str:
    """Returns a clause that says which data is stored only once, or "" if there is no such data."""
    if buckets:
        return f"there is only one copy of the data in {counted(buckets, 'bucket')}"
    if blocks:
        return f"there is only one copy of {counted(blocks, 'block', commas=True)}"
    return "there is only one copy of the metadata and the small objects" if nodes == 1 else ""
