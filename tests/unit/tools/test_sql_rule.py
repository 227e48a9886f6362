"""No SQL of ours is built from values, and the rule that says so finds each way of doing it."""

from textwrap import indent

import pytest

from tools.analyse import CASES
from tools.sql_rule.breaches import breaches, product
from tools.tidy import ROOT

QUOTING = "dwd/base/sql_text.py"
BESIDE = {
    QUOTING: (ROOT / QUOTING).read_text(),
    "dwd/other.py": """
import os
from typing import LiteralString
COLUMNS = "a, b"
CHOSEN = os.environ["COLUMNS"]
def fetch(db, text: LiteralString): return db.execute(text)
def condition(flag) -> LiteralString: return "a" if flag else "b"
def unchecked(flag) -> str: return flag
class Walk:
    table: LiteralString
    note: str = ""
    def where(self, condition: LiteralString): ...
""",
}
HEAD = """
from dwd import other
from dwd.base.sql_text import placeholders, quote_identifier
from dwd.other import CHOSEN, COLUMNS, Walk, fetch
def planted(db, value, walk: Walk, left: Tx, unknown):
"""


def found_in(body: str) -> list[str]:
    return breaches({**BESIDE, "dwd/planted.py": HEAD + indent(body, "    ")})


@pytest.mark.slow
def test_no_sql_of_the_product_is_built_from_values() -> None:
    assert breaches(product()) == []


def test_the_cases_of_semgrep_are_found_and_no_others() -> None:
    text = (ROOT / CASES).read_text()
    marked = [number for number, line in enumerate(text.splitlines(), start=1) if "# finds: sql-from-values" in line]
    assert [int(line.split(":")[1]) for line in breaches({**BESIDE, "dwd/cases.py": text})] == marked
    assert len(marked) > 10


@pytest.mark.parametrize(
    "body",
    [
        "db.execute(f'select {1:{value}}')",
        "db.execute('select %(a)s' % {'a': value})",
        "db.execute('select x'.replace('x', value))",
        "db.execute(sql=value)",
        "db.execute(str(int(value)))",
        "db.execute(CHOSEN)",
        "db.execute(other.unchecked(value))",
        "db.execute(walk.note)",
        "db.execute(unknown.table)",
        "db.execute(', '.join(value for value in value))",
        "db.execute(', '.join(map(str, value)))",
        "db.execute('select 1' if walk else value)",
        "db.execute(db.execute('select text').fetchone()[0])",
        "db.execute(f'select {quote_identifier(value)}, {value}')",
        "left.run(value)",
        "SQLExpression(value)",
        "unknown.relation.filter(f'a = {value}')",
        "db.execute(compiled.text)",
        "run = db.execute\nrun(value)",
        "a, b = 'select 1', value\ndb.execute(b)",
        "for a, b in (('select 1', value),): db.execute(b)",
        "texts = {}\ntexts['a'] = value\ndb.execute(texts['a'])",
        "texts = {}\ntexts[value] = 1\ndb.execute(''.join(texts))",
        "text = 'select 1'\n[text := one for one in value]\ndb.execute(text)",
        "text = 'select 1'\ndef inner():\n    nonlocal text\n    text = value\ndb.execute(text)",
        "with open(value) as text: db.execute(text.read())",
        "text = 'select 1'\nmatch value:\n    case [text]: pass\ndb.execute(text)",
        "quote_identifier = str\ndb.execute(quote_identifier(value))",
        "class A:\n    text = ''\n    def a(self, b): self.text = b\n    def c(self): db.execute(self.text)",
        "fetch(db, value)",
        "other.fetch(db, text=value)",
        "fetch(*value)",
        "Walk(table=value)",
        "unknown.where(value)",
        "walk.table = value",
        "text: LiteralString = value",
        "def inner() -> LiteralString: return value",
        "def inner(text: LiteralString | str): db.execute(text)",
        "return f'SELECT a FROM {value}'",
        "unknown.send('DELETE FROM ' + value)",
        "template = 'a = ? AND {}'\nreturn template.format(value)",
    ],
)
def test_a_planted_value_is_found(body: str) -> None:
    assert found_in(body)


@pytest.mark.parametrize(
    "body",
    [
        "db.execute(f'SELECT {COLUMNS}, {other.COLUMNS} FROM {walk.table} WHERE {other.condition(value)}', value)",
        "db.execute(f'SELECT {\", \".join(map(quote_identifier, value))} WHERE a IN ({placeholders(len(value))})')",
        "db.execute('SELECT 1 WHERE ' + ' OR '.join(['a = ?'] * value))",
        "db.execute({'a': 'SELECT 1', 'b': 'SELECT 2'}[value])",
        "text = 'SELECT 1 WHERE 1'\nfor name, one in (('a', value), ('b', value)): text += f' AND {name} = ?'",
        "fetch(value, 'SELECT 1')\nWalk('a', value)",
        "unknown.run(f'select a node: {value}')",
    ],
)
def test_literals_quoted_names_and_placeholders_pass(body: str) -> None:
    assert found_in(body) == []
