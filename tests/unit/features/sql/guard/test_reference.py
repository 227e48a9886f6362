"""What the pages for users say of the language is true."""

import re

from dwd.features.sql.core.catalogue import Catalogue, Table
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import Statement
from dwd.features.sql.guard.check import check
from dwd.features.sql.guard.names import REFUSED, TABLE_FUNCTIONS
from dwd.features.sql.guard.watch import detect_injections
from tests.sql_corpus.ordinary import DOCS

REFERENCE = (DOCS / "sql.md").read_text()


def test_the_queries_pass_the_guard() -> None:
    queries = re.findall(r"```sql\n(.*?)```", REFERENCE, re.DOTALL)
    assert queries
    for text in queries:
        statement = Statement(text=text, parameters=dict.fromkeys(re.findall(r"\$(\w+)", text), "b/k"))
        check(statement, Catalogue(tables=(Table(name="objects", columns=()),)))
        assert detect_injections(statement) == ()


def test_the_functions_are_listed() -> None:
    assert [name for name in (*REFUSED, *TABLE_FUNCTIONS) if f"`{name}`" not in REFERENCE] == []


def test_the_errors_have_their_states() -> None:
    listed = set(re.findall(r"^\| `(sql\.\w+)` \| (\w{5}) \|", REFERENCE, re.MULTILINE))
    assert set() < listed <= {(failure.code, failure.state) for failure in Failure}
