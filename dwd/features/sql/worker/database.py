"""Configures DuckDB so that a query can access only the files and tables that were registered for that query.

Source: duckdb.org, "Securing DuckDB".
"""

import duckdb

from dwd.base.units import KIB
from dwd.features.sql.core.frames import LANES
from dwd.features.sql.core.statements import Dialect, Limits
from dwd.features.sql.worker.files.system import SCHEME, FoundFiles
from dwd.features.sql.worker.spills import DIRECTORY, Spills

ACCOUNTED_SHARE = 0.7
"""The share of a query's memory limit at which DuckDB starts spilling to disk.

The rest is left for allocations that DuckDB does not track.
"""
POSTGRES_SETTINGS = "SET default_null_order = 'postgres'; SET ieee_floating_point_ops = false"
"""The SQL that makes DuckDB behave like PostgreSQL in two ways.

NULL sorts as the largest value. Dividing by zero or taking the root of a negative number is an error.
"""


def connect(files: FoundFiles, spills: Spills) -> duckdb.DuckDBPyConnection:
    """Returns an empty database that has no threads yet."""
    connection = duckdb.connect(
        config={
            "threads": 1,
            "async_threads": 0,
            "pin_threads": "off",
            "autoinstall_known_extensions": False,
            "autoload_known_extensions": False,
            "allow_community_extensions": False,
            "allow_persistent_secrets": False,
            "python_enable_replacements": False,
        }
    )
    # DuckDB would adapt this to how long reads take, and the same query would read other ranges each time.
    connection.execute("SET GLOBAL parquet_prefetch_column_gap = ?", [64 * KIB])
    connection.register_filesystem(files)  # first, or DuckDB takes the allowed directory for a local one
    connection.register_filesystem(spills)
    connection.execute("SET temp_directory = ?", [DIRECTORY])
    connection.execute("SET allowed_directories = ?", [[f"{SCHEME}://"]])
    connection.execute(
        """
        SET enable_external_access = false;
        SET GLOBAL TimeZone = 'UTC';
        SET errors_as_json = true;
        SET enable_progress_bar = true;
        SET enable_progress_bar_print = false;
        SET progress_bar_time = 0;
        """
    )
    return connection


def apply_limits_and_lock(
    connection: duckdb.DuckDBPyConnection, spills: Spills, limits: Limits, dialect: Dialect = Dialect.DUCKDB
) -> None:
    """Sets the limits of one query. No setting can be changed afterwards."""
    spills.reset_for_query(limits.temporary_bytes)
    connection.execute("SET memory_limit = ?", [f"{int(limits.memory_bytes * ACCOUNTED_SHARE)}B"])
    connection.execute("SET max_temp_directory_size = ?", [f"{limits.temporary_bytes}B"])
    connection.execute("SET threads = ?", [limits.threads])
    connection.execute("SET async_threads = ?", [min(limits.threads, LANES)])
    if dialect is Dialect.POSTGRES:
        connection.execute(POSTGRES_SETTINGS)
    connection.execute("SET lock_configuration = true")
