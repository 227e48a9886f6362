from tests.support.fakes.sql_worker import sql

__all__ = ["sql"]
