"""Defines the supported file formats, and detects a format from an object key's suffix."""

from enum import StrEnum

SCHEMES = ("dwd://", "s3://")
"""The URL schemes with which a file pattern may begin. Both refer to this cluster."""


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


def parse_format(name: str) -> Format | None:
    """Returns the format with this case-insensitive name, or None."""
    return next((form for form in Format if form == name.lower()), None)


def format_of(key: str) -> Format | None:
    """Returns the format of a key or pattern by its suffix. CSV and JSON may also have a compression suffix."""
    compressed = key.endswith(_COMPRESSED)
    name = (key.rpartition(".")[0] if compressed else key).lower()
    detected = next((form for form, suffixes in _SUFFIXES.items() if name.endswith(suffixes)), None)
    return None if compressed and detected is Format.PARQUET else detected
