"""Builds the operating system errors that the fake file systems raise."""

from pathlib import Path

from dwd.base.errors import StorageFailed


def build_enoent_error(path: Path) -> StorageFailed:
    return StorageFailed("storage.failed", f"ENOENT: {path}", errno="ENOENT")


def build_erofs_error(doing: str) -> StorageFailed:
    return StorageFailed("storage.failed", f"EROFS while {doing}", errno="EROFS")


def build_eio_error(doing: str) -> StorageFailed:
    return StorageFailed("storage.failed", f"EIO while {doing}", errno="EIO")
