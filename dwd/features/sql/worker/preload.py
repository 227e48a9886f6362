"""Triggers the libraries' lazy imports and initialization in the template process, from which the workers are forked.

A sandboxed worker cannot import anything, so this must happen before the fork.
Hazard: nothing here may leave a thread running, because a process with threads cannot fork safely.
"""

import datetime as dt
import gc
import importlib
import socket
from decimal import Decimal

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq

from dwd.base.json_form import to_json
from dwd.features.sql.core.catalogue import Catalogue
from dwd.features.sql.core.frames import Failed, Found, Ready
from dwd.features.sql.core.statements import Encoding, Limits, Statement
from dwd.features.sql.worker import database
from dwd.features.sql.worker.daemon import Daemon
from dwd.features.sql.worker.executor import execute_query
from dwd.features.sql.worker.files.system import FoundFiles
from dwd.features.sql.worker.pipeline import compile_query
from dwd.features.sql.worker.query import Query
from dwd.features.sql.worker.spills import Spills

_IMPORTED_LATE = (
    "encodings.charmap",
    "encodings.latin_1",
    "encodings.utf_16",
    "encodings.unicode_escape",
    "pyarrow.dataset",
    "uuid",
    "zoneinfo",
)
_VALUES = (Decimal(1), dt.datetime(2000, 1, 1, tzinfo=dt.UTC), dt.time(), dt.timedelta(), b"", 1.0, "", None, (1,))


def preload() -> None:
    # Functions such as `list_type` use the default connection, which DuckDB would open with threads.
    duckdb.set_default_connection(duckdb.connect(config={"threads": 1, "async_threads": 0}))
    for module in _IMPORTED_LATE:
        importlib.import_module(module)
    to_json(Ready(process=0, protections=frozenset()))
    to_json(Found(files=()))
    to_json(Failed(kind="", code="", message="", hint="", fields={}))
    _run_warm_up_queries()
    _warm_up_parquet()
    gc.collect()
    gc.freeze()  # a collection in a worker would copy every page that holds an object


def _warm_up_parquet() -> None:
    written = pa.BufferOutputStream()
    pq.write_metadata(pa.schema({"text": pa.string()}), written)
    pq.read_metadata(pa.BufferReader(written.getvalue())).schema.to_arrow_schema()


def _run_warm_up_queries() -> None:
    """Runs one query for each result encoding. The results go to a socket that is never read."""
    line, unread = socket.socketpair()
    daemon = Daemon()
    daemon.attach(line, ())
    files = FoundFiles(daemon.read, daemon.fail)
    with line, unread, database.connect(files, Spills(daemon.fail)) as connection:
        for encoding in Encoding:
            statement = Statement(
                text="SELECT ?, ?, ?, ?, ?, ?, ?, ?, ?",
                parameters={str(number): value for number, value in enumerate(_VALUES, 1)},
                encoding=encoding,
            )
            query = Query(
                connection=connection,
                files=files,
                daemon=daemon,
                statement=statement,
                catalogue=Catalogue(),
                limits=Limits(),
            )
            execute_query(query, compile_query(query))
