"""Runs a statement over files in this process, with the worker's own guard, binding and errors but without a fork."""

import fnmatch
from collections.abc import Mapping
from typing import Any, NoReturn, cast

import duckdb

from dwd.base.errors import DwError
from dwd.features.sql.core.catalogue import Catalogue, File
from dwd.features.sql.core.frames import Kind
from dwd.features.sql.core.statements import Limits, Statement
from dwd.features.sql.guard.check import check
from dwd.features.sql.worker import database
from dwd.features.sql.worker.daemon import Daemon
from dwd.features.sql.worker.failures import translate_failure
from dwd.features.sql.worker.files.binding import bind_files
from dwd.features.sql.worker.files.system import FoundFiles
from dwd.features.sql.worker.query import Query
from dwd.features.sql.worker.spills import Spills


class InProcess:
    """Stands in for the daemon. It notes every range, and the columns of the last result."""

    def __init__(self, files: Mapping[str, bytes]) -> None:
        self._files = files
        self._failure: DwError | None = None
        self.reads: list[tuple[str, int, int]] = []
        self.notices: list[str] = []
        self.columns: dict[str, str] = {}

    def run(self, text: str) -> list[tuple[Any, ...]]:
        files, statement, self._failure = FoundFiles(self.read, self.fail), Statement(text=text), None
        checked = check(statement, Catalogue())
        with database.connect(files, Spills(self.fail)) as connection:
            query = Query(
                connection=connection,
                files=files,
                daemon=cast("Daemon", self),
                statement=statement,
                catalogue=Catalogue(),
                limits=Limits(),
            )
            try:
                bind_files(query, checked)
                result = connection.execute(checked.text)
                self.columns = {name: str(kind) for name, kind, *_ in result.description}
                return result.fetchall()
            except duckdb.Error as error:
                raise self._failure or translate_failure(error, Limits())[0] from error

    def find(self, pattern: str) -> tuple[File, ...]:
        paths = sorted(fnmatch.filter(self._files, pattern))
        return tuple(File(path=path, size=len(self._files[path]), modified_unix_ms=0) for path in paths)

    def read(self, path: str, offset: int, length: int) -> bytes:
        self.reads.append((path, offset, length))
        return self._files[path][offset : offset + length]

    def tell(self, kind: Kind, payload: bytes) -> None:
        if kind is Kind.NOTICE:
            self.notices.append(payload.decode())

    def fail(self, error: DwError) -> NoReturn:
        self._failure = error
        raise error
