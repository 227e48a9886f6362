"""The benchmark of limits has a case for each row of docs/limits.md."""

from perf.limits.cases import load_sections, read_rows


def test_every_row_of_a_section_has_a_case() -> None:
    covered = {section.heading: {row for case in section.cases for row in case.rows} for section in load_sections()}
    assert covered == {heading: {*rows} for heading, rows in read_rows().items()}
