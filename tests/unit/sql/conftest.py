from tests.twins.sql_worker import sql

__all__ = ["sql"]
