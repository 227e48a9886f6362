"""The limit on calls of read() counts those that the caller has written."""

import pytest

from dwd.base.errors import DwError
from dwd.features.sql.core.catalogue import Catalogue
from dwd.features.sql.core.statements import Statement
from dwd.features.sql.guard.check import READS_MAX, check

TWICE_IN_THE_TREE = "case (select 1 from read('lake/a.csv')) when 1 then 1 when 2 then 2 end"


def statement(calls: int) -> Statement:
    return Statement(text="select " + ", ".join([TWICE_IN_THE_TREE] * calls))


def test_a_call_counts_once_when_duckdbs_tree_repeats_it() -> None:
    assert len(check(statement(READS_MAX), Catalogue()).reads) == READS_MAX
    with pytest.raises(DwError, match=r"sql\.too_complex"):
        check(statement(READS_MAX + 1), Catalogue())
