"""Builds the operating system errors that the fake file systems raise."""

from __future__ import annotations

from pathlib import Path

from dwd.base.errors import StorageFailed


def missing(path: Path) -> StorageFailed:
    return StorageFailed("storage.failed", f"ENOENT: {path}", errno="ENOENT")


def refused(doing: str) -> StorageFailed:
    return StorageFailed("storage.failed", f"EROFS while {doing}", errno="EROFS")


def failed(doing: str) -> StorageFailed:
    return StorageFailed("storage.failed", f"EIO while {doing}", errno="EIO")
