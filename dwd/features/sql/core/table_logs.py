"""Recognizes Delta Lake, Iceberg and Hudi tables by the keys of their transaction logs.

Such a table keeps the files of deleted and updated rows until it is cleaned up. Only its log says which files are
current, so reading all of its files can return outdated rows.
"""

from collections.abc import Iterator

LOG_PREFIXES = {"_delta_log/": "Delta Lake", "metadata/snap-": "Iceberg", ".hoodie/": "Hudi"}
"""Maps the key prefix of each log, relative to its table's folder, to the table format."""
_LOG_FOLDERS = tuple(f"/{log.partition('/')[0]}/" for log in LOG_PREFIXES)
DEPTH_MAX = 16
"""The most parent folders of a pattern's prefix that are searched for a table's log."""


class TableLogs:
    """Tracks the tables discovered so far in one bucket's keys."""

    def __init__(self, bucket: str) -> None:
        self._bucket = bucket
        self._tables: dict[str, str] = {}
        """Maps each table's folder to the key prefix of its log."""
        self._searched: set[str] = set()
        self._log_folders: set[str] = set()

    def observe_key(self, key: str) -> None:
        for log, kind in LOG_PREFIXES.items():
            offset = f"/{key}".find(f"/{log}")
            if offset >= 0 and (kind != "Iceberg" or key.endswith(".avro")):
                self._tables[key[:offset]] = log

    def observe_folder(self, folder: str) -> None:
        """Remembers a folder from a listing if it may contain a table's log.

        Such a folder must be searched separately, because the listing omits the keys inside it.
        """
        if f"/{folder}".endswith(_LOG_FOLDERS):
            self._log_folders.add(folder)

    def take_unsearched_prefixes(self, prefix: str) -> list[str]:
        """Returns the key prefixes that must still be listed to find the logs of tables that contain `prefix`.

        A listing of `prefix` itself does not cover the returned prefixes. Later calls do not return them again.
        """
        folders = [folder for folder in list(_walk_parents(prefix))[:DEPTH_MAX] if folder not in self._searched]
        self._searched.update(folders)
        return [
            folder + log
            for folder in folders
            for log in LOG_PREFIXES
            if folder != prefix or f"{folder}{log.partition('/')[0]}/" in self._log_folders
        ]

    def table_of(self, key: str) -> str:
        """Describes the table that a data file belongs to. Returns "" for other keys, including the log's own files."""
        for folder in _walk_parents(key) if self._tables else ():
            if (log := self._tables.get(folder)) and not key.startswith(folder + log):
                return f"the {LOG_PREFIXES[log]} table {self._bucket}/{folder}"
        return ""


def _walk_parents(key: str) -> Iterator[str]:
    """Yields the folders of a key, from the nearest to the top of the bucket."""
    end = len(key)
    while (end := key.rfind("/", 0, end)) >= 0:
        yield key[: end + 1]
    yield ""
