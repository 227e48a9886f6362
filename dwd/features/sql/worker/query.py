"""Defines the state that a SQL worker process uses while it checks, compiles and runs its query."""

from dataclasses import dataclass, field

from duckdb import DuckDBPyConnection

from dwd.features.sql.core.catalogue import Catalogue
from dwd.features.sql.core.frames import NOTICE_CHARACTERS_MAX, NOTICES_MAX, Kind
from dwd.features.sql.core.statements import Limits, Statement
from dwd.features.sql.worker.daemon import Daemon
from dwd.features.sql.worker.files.system import FoundFiles


@dataclass(frozen=True, slots=True, kw_only=True)
class Query:
    """The state of the only query that this process runs. It needs no cleanup, because the process then exits."""

    connection: DuckDBPyConnection
    """The DuckDB connection, whose settings are locked."""
    files: FoundFiles
    daemon: Daemon
    statement: Statement
    catalogue: Catalogue
    limits: Limits
    _notices: set[str] = field(default_factory=set)

    def add_notice(self, notice: str) -> None:
        """Adds a notice for the client to the query's summary, unless it is there already. Any thread may call this."""
        if notice not in self._notices and len(self._notices) < NOTICES_MAX:
            self._notices.add(notice)
            text = notice if len(self._notices) < NOTICES_MAX else "further notices are omitted"
            self.daemon.tell(Kind.NOTICE, text[:NOTICE_CHARACTERS_MAX].encode(errors="replace"))
