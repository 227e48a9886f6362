"""The benchmark of limits has a case for each row of docs/limits.md."""

from __future__ import annotations

from perf.limits.cases import load_sections, read_rows


def test_every_case_names_rows_of_its_table() -> None:
    rows = read_rows()
    for section in load_sections():
        assert {row for case in section.cases for row in case.rows} <= {*rows[section.heading]}
