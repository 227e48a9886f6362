"""Real PostgreSQL clients with their defaults. tests/integration/test_sql_postgres_clients.py runs each file.

libpq's variables name a node that has the bucket `shop` and the view `sales`.
"""

import os
from urllib.parse import quote

import pytest


@pytest.fixture(scope="session")
def uri() -> str:
    user, password, host, port = (
        quote(os.environ[f"PG{one}"], safe="") for one in ("USER", "PASSWORD", "HOST", "PORT")
    )
    return f"postgresql://{user}:{password}@{host}:{port}/dwd"
