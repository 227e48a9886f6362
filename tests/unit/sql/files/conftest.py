"""Fixtures of the tests of files."""

from tests.twins.sql_worker import sql  # noqa: F401 - a fixture
