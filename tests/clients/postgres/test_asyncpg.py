"""asyncpg encodes each parameter by the type that the server describes."""

import asyncio
import datetime as dt
import io
from decimal import Decimal

import asyncpg
import pytest


def test_pool_takes_parameters_of_each_type(uri: str) -> None:
    async def ask() -> None:
        async with asyncpg.create_pool(uri) as pool:
            assert await pool.fetchval("select $1 + 1", 41) == 42
            assert await pool.fetchval("select $1::numeric(9, 5)", Decimal("1.23456")) == Decimal("1.23456")
            text = "select item from sales where id > $1 and price < $2 and day >= $3 and item like $4 limit $5"
            assert await pool.fetchval(text, 1, 2.5, dt.date(2026, 1, 1), "j%", 1) == "jam"
            assert await pool.fetchval("select array_agg(id order by id) from sales where id = any($1)", [1, 3]) == [
                1,
                3,
            ]
            text = "select key from objects where bucket = $1 and size > $2 and modified > now() - $3"
            assert await pool.fetchval(text, "shop", 5, dt.timedelta(days=1)) == "sales.csv"

    asyncio.run(ask())


def test_numbers_go_as_text_when_inference_is_off(uri: str) -> None:
    async def ask() -> None:
        async with asyncpg.create_pool(f"{uri}?dwd.infer_parameter_types=off", min_size=1, max_size=1) as pool:
            assert await pool.fetchval("select $1::int + 1", "41") == 42
            text = "select item from sales where id > $1 and price < $2 and day >= $3 limit $4"
            assert await pool.fetchval(text, "1", "2.5", "2026-01-01", "1") == "jam"
            assert await pool.fetchval("select array[1, 2]") == [1, 2]

    asyncio.run(ask())


def test_pattern_and_digits_are_parameters(uri: str) -> None:
    async def ask() -> None:
        connection = await asyncpg.connect(uri)
        text = "select item, round(price::numeric, $2) from read($1) where id = $3::int"
        assert tuple(await connection.fetchrow(text, "shop/*.csv", 1, 2)) == ("jam", Decimal("2.3"))
        with pytest.raises(asyncpg.FeatureNotSupportedError, match="cast"):
            await connection.fetch("select id from read($1)", "shop/*.csv")
        await connection.close()

    asyncio.run(ask())


def test_cursors_and_copy(uri: str) -> None:
    async def ask() -> None:
        connection, output = await asyncpg.connect(uri), io.BytesIO()
        async with connection.transaction():
            cursor = await connection.cursor("select * from range($1)", 100)
            assert (await cursor.forward(10), (await cursor.fetchrow())[0]) == (10, 10)
        await connection.copy_from_table("sales", columns=["id"], output=output, format="csv", header=True)
        assert output.getvalue() == b"id\n1\n2\n3\n"
        await connection.close()

    asyncio.run(ask())
