"""Holds the state that the commands of the control Raft group share while a batch of log entries is applied.

It holds the database transaction. It also tracks which parts of the data changed, so that readers can refresh their
caches.
"""

from enum import StrEnum

from dwd.base.errors import InvalidArgument
from dwd.meta.core.tx import Tx

NAME_CHARACTERS_MAX = 255
TEXT_CHARACTERS_MAX = 1_024
BLOB_BYTES_MAX = 512 * 1024


class Part(StrEnum):
    """The parts of the control group's data that readers cache. Changes are tracked separately for each part."""

    TOPOLOGY = "topology"
    BUCKETS = "buckets"
    USERS = "users"
    JOBS = "jobs"
    OPERATORS = "operators"
    API_TOKENS = "api tokens"
    REMOTES = "remotes"
    QUOTAS = "quotas"
    REGIONS = "regions"
    ACCOUNTS = "accounts"
    RECORDS = "records"
    EVENTS = "events"
    OUTLOOK = "outlook"


class Control:
    def __init__(self, tx: Tx) -> None:
        self.tx = tx
        self.touched: set[Part] = set()

    def flush(self) -> None:
        """Does nothing, because the control group's commands do not buffer their writes."""


def check_name(name: str, what: str) -> None:
    if not 0 < len(name) <= NAME_CHARACTERS_MAX or any(ord(c) < 0x20 for c in name):
        raise InvalidArgument("meta.name", f"{what} has 1 to {NAME_CHARACTERS_MAX} printable characters")


def check_text(*texts: str) -> None:
    if any(len(text) > TEXT_CHARACTERS_MAX for text in texts):
        raise InvalidArgument("meta.text_length", f"a text is longer than {TEXT_CHARACTERS_MAX} characters")


def check_blob(*blobs: bytes) -> None:
    if any(len(blob) > BLOB_BYTES_MAX for blob in blobs):
        raise InvalidArgument("meta.blob_length", f"a value is longer than {BLOB_BYTES_MAX} bytes")
