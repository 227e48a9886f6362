"""Describes a use of another S3 server in the units that clouds bill: requests, and bytes sent and fetched.

Clouds charge about ten times more for a write or a listing than for a read, so the two are counted separately.
"""

from dwd.base.limits import BLOCK_BYTES, LIST_PAGE_MAX
from dwd.base.units import TIB, format_bytes

DAYS_A_MONTH, WEEKS_A_MONTH = 30, 4


def format_bill(*, writes: int, reads: int = 0, sent: int = 0, fetched: int = 0, bound: str = "about") -> str:
    return (
        f"{bound} {writes:,} write or list requests and {reads:,} read requests, "
        f"with {format_bytes(sent)} sent and {format_bytes(fetched)} fetched"
    )


def count_listings(objects: int) -> int:
    return objects // LIST_PAGE_MAX + 2


def describe_tier_bill(remote: str) -> tuple[str, str]:
    """Describes what a remote tier takes for each TiB, since it starts empty. Its daily scan lists every block."""
    blocks = TIB // BLOCK_BYTES
    first, month = format_bill(writes=blocks, sent=TIB), format_bill(writes=DAYS_A_MONTH * count_listings(blocks))
    return (
        f"for each TiB that moves there, {remote} bills {first}; a smaller object is one write",
        f"for each TiB and month, {month}; each read of up to {format_bytes(BLOCK_BYTES)} adds a request and its bytes",
    )
