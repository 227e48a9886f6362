"""Prevents data that a failed sync has lost from being read back as if it were durable.

After a failed sync, Linux keeps the lost pages in its cache and marks them clean. Reads return them, and the next sync
succeeds, until the pages are evicted or the machine reboots. So dwd never retries a failed sync. And when it opens a
file to append to it, it drops the cached pages and reads what the disk really holds.
"""

from contextlib import closing, suppress
from pathlib import Path

import apsw

from dwd.base.errors import StorageFailed
from dwd.base.units import MIB
from dwd.runtime.files import Files
from dwd.runtime.wal_index import convert_wal_index

READ_BYTES = 4 * MIB
CHECKPOINT_PAGES = 1_000
"""The WAL size in pages that triggers a checkpoint. This is SQLite's default."""


def reload_from_disk(files: Files, path: Path) -> None:
    """Syncs the file, and replaces its cached pages with what the disk holds. Raises StorageFailed or Busy."""
    with closing(files.open(path)) as file:
        try:
            file.sync()
            file.drop_cache(0, 0)
            for offset in range(0, file.find_data_end(), READ_BYTES):
                file.read_at(offset, READ_BYTES)
        except StorageFailed as error:
            # Until it is mounted again, ext4 can refuse to read the blocks whose write has failed.
            hint = "check the disk with `dmesg`; after a failed write, unmount and mount its file system, or reboot"
            raise StorageFailed(error.code, error.message, hint=hint, **error.fields) from error


def reload_wal(files: Files, database: Path) -> None:
    """Calls `reload_from_disk` for the WAL of a SQLite database. Call it before opening the first connection.

    The database file needs no reload. SQLite keeps each page in the WAL until a checkpoint has synced it to the
    database file, so a failed checkpoint loses nothing.
    """
    convert_wal_index(database)
    if files.exists(wal := Path(f"{database}-wal")):
        reload_from_disk(files, wal)


def install_checkpoint_hook(connection: apsw.Connection, pages: int = CHECKPOINT_PAGES) -> None:
    """Installs a WAL checkpoint hook that fails the commit if the checkpoint's sync fails.

    The hook replaces SQLite's automatic checkpoints, which ignore such a failure.
    """

    def checkpoint(committed: apsw.Connection, _schema: str, wal_pages: int) -> int:
        if wal_pages >= pages:
            try:
                with suppress(apsw.FullError, apsw.BusyError, apsw.LockedError):  # the next commit tries again
                    committed.wal_checkpoint()
            except apsw.IOError:
                skip_closing_checkpoint(committed)
                return apsw.SQLITE_IOERR_FSYNC
        return apsw.SQLITE_OK

    connection.set_wal_hook(checkpoint)


def skip_closing_checkpoint(connection: apsw.Connection) -> None:
    """Stops the connection from checkpointing and removing the WAL when it closes.

    SQLite would not report errors from that checkpoint.
    """
    connection.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1)
