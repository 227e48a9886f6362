"""What the steps of a worker's pipeline work with."""

from __future__ import annotations

from dataclasses import dataclass

from duckdb import DuckDBPyConnection

from dwd.sql.core.catalogue import Catalogue
from dwd.sql.core.statements import Limits, Statement
from dwd.sql.worker.daemon import Daemon
from dwd.sql.worker.files.system import FoundFiles


@dataclass(frozen=True, slots=True, kw_only=True)
class Query:
    """The one query of this process. Nothing that is made for it needs to be cleaned up."""

    connection: DuckDBPyConnection
    """Its settings are locked."""
    files: FoundFiles
    daemon: Daemon
    statement: Statement
    catalogue: Catalogue
    limits: Limits
