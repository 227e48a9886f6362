"""What the steps of a worker's pipeline work with."""

from __future__ import annotations

from dataclasses import dataclass

from duckdb import DuckDBPyConnection

from dwd.features.sql.core.catalogue import Catalogue
from dwd.features.sql.core.statements import Limits, Statement
from dwd.features.sql.worker.daemon import Daemon
from dwd.features.sql.worker.files.system import FoundFiles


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
