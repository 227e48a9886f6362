"""The formats of files, and how a key tells its format."""

from __future__ import annotations

from enum import StrEnum

SCHEMES = ("dwd://", "s3://")
"""A pattern may begin with one of these. Both mean this cluster."""


class Format(StrEnum):
    PARQUET = "parquet"
    CSV = "csv"
    JSON = "json"
    """One array of objects, or one object after another."""


_COMPRESSED = (".gz", ".zst")
_SUFFIXES = {
    Format.PARQUET: (".parquet", ".pq"),
    Format.CSV: (".csv", ".tsv"),
    Format.JSON: (".json", ".jsonl", ".ndjson"),
}


def format_named(name: str) -> Format | None:
    """Returns the format of this name, in any case."""
    return next((one for one in Format if one == name.lower()), None)


def format_of(key: str) -> Format | None:
    """Returns what the suffix of a key or a pattern says. A suffix of compression may follow that of CSV and JSON."""
    compressed = key.endswith(_COMPRESSED)
    name = (key.rpartition(".")[0] if compressed else key).lower()
    found = next((one for one, suffixes in _SUFFIXES.items() if name.endswith(suffixes)), None)
    return None if compressed and found is Format.PARQUET else found
