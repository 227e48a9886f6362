"""Arithmetic in a session whose time zone has daylight saving time."""

from tests.support.fakes.sql_worker import Sql
from tests.support.features.postgres import ask


def test_difference_of_two_instants_is_the_elapsed_time(sql: Sql) -> None:
    text = "select (t - date '2026-03-28')::text, (t - '2026-03-28')::text from (select '2026-03-30'::timestamptz t)"
    assert ask(sql, text, settings={"timezone": "Europe/Berlin"}).rows == [["1 day 23:00:00"] * 2]
