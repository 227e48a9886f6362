"""Statements of people and tools that mean no harm. All of them run against the tables of shop.sql."""

import base64
import hashlib
import json
import re
from collections.abc import Iterator
from pathlib import Path
from random import Random  # noqa: TID251 - contents, not decisions of the daemon
from urllib.parse import quote, quote_plus

from dwd.features.sql.core.statements import Statement

HERE = Path(__file__).parent
DOCS = HERE.parent.parent / "docs"
SHOP = (HERE / "shop.sql").read_text()

# For each table: its numbers, its texts, and a date.
TABLES = {
    "customers": (("id", "balance"), ("name", "region", "email"), "joined"),
    "orders": (("id", "customer", "total"), ("status", "note"), "placed"),
    "parts": (("id", "price"), ("name", "brand"), "listed"),
    "visits": (("id", "code"), ("url",), "seen"),
}
REMARKS = (
    "newest first",
    "don't count refunds",
    "the buyers' view",
    "see 'Revenue' in the wiki",
    "was: total > 100",
    "or status = 'void'",
    "ask Jo; she knows",
    "100% of rows",
    "union with last year later",
    "1=1 keeps the ANDs simple",
    "ok",
)
VALUES: list[str] = json.loads((HERE / "values.json").read_text())


def handwritten() -> list[Statement]:
    return [Statement(text=text) for text in (HERE / "handwritten.sql").read_text().split("\n----\n")]


def generated(count: int = 4000) -> list[Statement]:
    """Returns queries in the styles of people, query builders and dashboards. They are the same each time."""
    return [_Writer(Random(seed)).statement() for seed in range(count)]


def values() -> list[str]:
    """Returns awkward values, each also as programs wrap it, and keys, digests and tokens."""
    found = list(VALUES)
    for number, value in enumerate(VALUES):
        digest = hashlib.sha256(value.encode()).digest()
        found += [
            json.dumps({"name": value, "or": [1, None], "and": {"n": number}}),
            f"https://example.org/find?q={quote_plus(value)}&page={number}#top",
            f"inbox/{number}/{value}.pdf",
            f'{number},"{value}",ok',
            quote(value),
            base64.b64encode(value.encode()).decode(),
            base64.urlsafe_b64encode(digest).decode(),
            digest.hex(),
        ]
    return list(dict.fromkeys(found))


def prose() -> list[str]:
    """Returns the lines of this project's documents, but for those on SQL, which quote attacks."""
    pages = (page for page in sorted(DOCS.rglob("*.md")) if not re.search("sql|security", page.name))
    return list(dict.fromkeys(line for page in pages for line in page.read_text().splitlines() if line.strip()))


def with_value(value: str) -> Statement:
    """Returns a query that needs no table, and answers with the value."""
    return Statement(text="select $value as value", parameters={"value": value})


def statements() -> Iterator[tuple[str, Statement]]:
    """Yields all of the corpus, each statement with the name of its part."""
    yield from (("hand-written queries", statement) for statement in handwritten())
    yield from (("generated queries", statement) for statement in generated())
    yield from (("awkward values", with_value(value)) for value in values())
    yield from (("prose as values", with_value(line)) for line in prose())


class _Writer:
    """Writes one query, in a style that it draws first."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.pick = random.choice
        self.mark = self.pick(("", "", "?", "$", "$p"))
        self.gap = self.pick(("", " ", " "))
        self.line = self.pick((" ", "\n", "\n  ", "\r\n", "\t"))
        self.case = self.pick((str.upper, str.lower, str.lower, str.title))
        self.parameters: dict[str, str | int] = {}

    def statement(self) -> Statement:
        text = self.pick((self.rows, self.rows, self.groups, self.union, self.common, self.join, self.window))()
        text = self.pick(("", "", f"-- {self.pick(REMARKS)}\n", f"/* {self.pick(REMARKS)} */ ")) + text
        text += self.pick(("", "", ";", ";\n", f" -- {self.pick(REMARKS)}"))
        return Statement(text=text, parameters=self.parameters)

    def clause(self, keyword: str, body: str) -> str:
        remark = f" -- {self.pick(REMARKS)}\n" if self.random.random() < 0.06 else ""
        return f"{self.case(keyword)} {body}{remark}{self.line}"

    def value(self, value: str | int) -> str:
        if not self.mark or self.random.random() < 0.3:
            return str(value) if isinstance(value, int) else "'" + value.replace("'", "''") + "'"
        number = len(self.parameters) + 1
        self.parameters[f"{self.mark[1:]}{number}"] = value
        return "?" if self.mark == "?" else f"{self.mark}{number}"

    def test(self, table: str, depth: int = 0) -> str:
        numbers, texts, date = TABLES[table]
        number, text, gap = self.pick(numbers), self.pick(texts), self.gap
        forms = [
            lambda: f"{number}{gap}{self.pick(('=', '<', '>=', '<>'))}{gap}{self.value(self.random.randrange(600))}",
            lambda: f"{text}{gap}={gap}{self.value(self.pick(VALUES))}",
            lambda: f"{text}{gap}<>{gap}{self.value(self.pick(('eu', 'paid', 'bolt', '')))}",
            lambda: f"{text} {self.pick(('like', 'ILIKE', 'not like'))} {self.value(f'%{self.pick(VALUES)}%')}",
            lambda: f"{text} in ({self.value(self.pick(VALUES))},{gap}{self.value('open')})",
            lambda: f"{number} between {self.value(1)} and {self.value(self.random.randrange(2000))}",
            lambda: f"{date} >= date '2024-0{self.random.randrange(1, 9)}-01' - interval {self.pick('137')} day",
            lambda: f"{text} is {self.pick(('', 'not '))}null",
            lambda: f"length(coalesce({text}, '')) > {self.value(3)}",
            lambda: f"{number}{gap}%{gap}{self.pick(('2', '10', '24'))}{gap}={gap}0",
            lambda: f"{number} in (select part from lines where quantity > {self.value(4)})",
            lambda: f"{number} > (select avg({number}) from {table})",
        ]
        if depth < 2:
            forms += [lambda: f"({self.test(table, depth + 1)} {self.case('or')} {self.test(table, depth + 1)})"] * 3
        return self.pick(forms)()

    def where(self, table: str) -> str:
        first = self.pick(([], [], [], ["1=1"], ["1 = 1"], ["true"], ["(1=1)"]))
        tests = [self.test(table) for _ in range(self.random.randint(1, 3))]
        return self.clause("where", f"{self.line}{self.case('and')} ".join(first + tests))

    def select(self, table: str, columns: str) -> str:
        return self.clause("select", columns) + self.clause("from", table) + self.where(table)

    def rows(self) -> str:
        table = self.pick(list(TABLES))
        numbers, texts, date = TABLES[table]
        some = (*numbers, *texts, f"upper({texts[0]})", f"{numbers[-1]} * 1.19", f"year({date})", f'{date} as "Day"')
        columns = self.pick(("*", ", ".join(self.random.sample(some, 3))))
        return self.select(table, columns) + self.pick(("", "order by all", "ORDER BY id DESC LIMIT 5"))

    def groups(self) -> str:
        table = self.pick(list(TABLES))
        numbers, texts, date = TABLES[table]
        key = self.pick((*texts, f"date_trunc('month', {date})"))
        measure = f"{self.pick(('sum', 'min', 'max', 'count'))}({self.pick(numbers)})"
        rest = self.pick(("", "having count(*) > 1", "order by 2 desc", "order by 1"))
        return self.select(table, f"{key}, {measure}") + self.clause("group by", self.pick(("1", "all"))) + rest

    def union(self) -> str:
        one, other = self.random.sample(list(TABLES), 2)
        first = self.select(one, f"'{one}' as source, id")
        operation = self.case(self.pick(("union", "union all", "except", "intersect")))
        return f"{first}{operation} " + self.select(other, self.pick((f"'{other}', id", "null, count(*)")))

    def common(self) -> str:
        table, name = self.pick(list(TABLES)), self.pick(("base", "recent", '"Step 1"'))
        return f"with {name} as ({self.select(table, '*')}){self.line}select count(*), max(id) from {name}"

    def join(self) -> str:
        kind = self.case(self.pick(("join", "left join", "full outer join")))
        left, right = self.select("customers", "id, name"), self.select("orders", "customer, total")
        return f"select c.name, sum(o.total) from ({left}) c {kind} ({right}) as o on o.customer = c.id group by c.name"

    def window(self) -> str:
        table = self.pick(list(TABLES))
        function = self.pick(("row_number()", "lag(id)", "sum(id)", "ntile(4)"))
        return self.select(table, f"id, {function} over (partition by {TABLES[table][1][0]} order by id)")
