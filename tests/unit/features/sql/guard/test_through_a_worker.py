"""The guard stands in the way of every statement that a real worker runs."""

import pytest

from dwd.base.errors import DwError
from dwd.features.sql.core.errors import position
from dwd.features.sql.core.findings import InjectionFinding, Technique
from tests.support.fakes.sql_worker import Sql


def test_a_payload_in_a_parameter_is_found_and_stays_a_value(sql: Sql) -> None:
    payload = "x&apos; or 1=1--"
    result = sql.run("select $who", {"who": payload})
    assert result.rows == [[payload]]
    assert InjectionFinding(technique=Technique.TAUTOLOGY, parameter="who") in result.findings


@pytest.mark.parametrize(
    ("marked", "code"),
    [
        ("select ?; ^drop table x", "sql.several_statements"),
        ("select ? from ^read_csv('/etc/passwd')", "sql.forbidden_function"),
        ("/* é */ select 'é', ?, ^nothing_here", "sql.no_such_column"),
    ],
)
def test_an_error_points_into_the_callers_text(sql: Sql, marked: str, code: str) -> None:
    with pytest.raises(DwError) as caught:
        sql.run(marked.replace("^", ""), {"1": 1})
    assert (caught.value.code, position(caught.value)) == (code, marked.index("^") + 1)
