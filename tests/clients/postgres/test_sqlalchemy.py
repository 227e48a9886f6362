"""SQLAlchemy with each of its drivers, and pandas on top of it."""

import asyncio
from collections.abc import Iterator

import pandas as pd
import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import create_async_engine


@pytest.fixture(params=["psycopg2", "psycopg"])
def engine(uri: str, request: pytest.FixtureRequest) -> Iterator[sa.Engine]:
    made = sa.create_engine(uri.replace("://", f"+{request.param}://"))
    yield made
    made.dispose()


@pytest.mark.filterwarnings("error::sqlalchemy.exc.SAWarning")
def test_reflects_all_tables_and_views(engine: sa.Engine) -> None:
    metadata = sa.MetaData()
    metadata.reflect(engine, views=True)
    assert [str(column.type) for column in metadata.tables["sales"].c] == ["BIGINT", "TEXT", "DOUBLE PRECISION", "DATE"]
    assert metadata.tables["objects"].c.size.comment
    assert sa.inspect(engine).get_view_names() == ["sales"]


def test_pandas_reads_a_table_and_a_view(engine: sa.Engine) -> None:
    assert list(pd.read_sql_table("objects", engine)["key"]) == ["sales.csv"]
    assert list(pd.read_sql_table("sales", engine, schema="public")["price"]) == [1.5, 2.25, 4]


def test_streams_through_a_named_cursor(engine: sa.Engine) -> None:
    with engine.connect().execution_options(yield_per=700) as connection:
        assert list(connection.scalars(sa.text("select * from range(:n)"), {"n": 50_000})) == list(range(50_000))


def test_reflects_and_queries_through_asyncpg(uri: str) -> None:
    async def items() -> list[str]:
        engine = create_async_engine(uri.replace("://", "+asyncpg://"))
        async with engine.connect() as connection:
            sales = await connection.run_sync(lambda sync: sa.Table("sales", sa.MetaData(), autoload_with=sync))
            found = list(await connection.scalars(sa.select(sales.c.item).where(sales.c.id > 1).limit(1)))
        await engine.dispose()
        return found

    assert asyncio.run(items()) == ["jam"]
