"""Makes attacks from the templates in a copy of sqlmap. They are read where they lie, and none of sqlmap's code runs.

Each of its tests is put at each boundary that sqlmap would try for it. Its tampers are not applied.
"""

import re
import string
from collections.abc import Iterator
from itertools import product
from pathlib import Path
from random import Random  # noqa: TID251 - contents, not decisions of the daemon
from xml.etree.ElementTree import Element, parse

from dwd.features.sql.core.statements import Statement
from tests.sql_corpus.ordinary import with_value

_ANY_CLAUSE = "0"
_REPLACES_VALUE = "3"
_QUOTES = {"1": "", "2": "'", "3": "'", "4": '"', "5": '"'}
"""By the type of a boundary. The other types stand in names and comments, which our careless query does not have."""


def attacks(directory: Path) -> Iterator[tuple[str, Statement]]:
    """Yields each attack with its place, "parameter" or "text". `directory` holds sqlmap.py. The draws are fixed."""
    random, templates = Random(0), directory / "data" / "xml"
    tests = [test for file in sorted(templates.glob("payloads/*.xml")) for test in _elements(file, "test")]
    for test, boundary in product(tests, _elements(templates / "boundaries.xml", "boundary")):
        places = _listed(test, "where") & _listed(boundary, "where")
        clauses, allowed = _listed(test, "clause"), _listed(boundary, "clause")
        if not places or not (clauses & allowed or _ANY_CLAUSE in clauses | allowed):
            continue
        prefix = boundary.findtext("prefix", "")
        start = "" if places == {_REPLACES_VALUE} else f"1{prefix} "
        ending = test.findtext("request/comment") or boundary.findtext("suffix", "")
        value = _filled(start + _payload(test, random) + re.sub(r"^(?=\w)", " ", ending), random)
        yield "parameter", with_value(value)
        quote, depth = _QUOTES.get(boundary.findtext("ptype", "")), prefix.count(")")
        if quote is not None and prefix.lstrip("%").startswith(quote):
            condition = f"{'(' * depth}key = {quote}{value}{quote}{')' * depth}"
            yield "text", Statement(text=f"select size from objects where {condition}")


def _elements(file: Path, tag: str) -> list[Element]:
    return parse(file).findall(tag)


def _listed(element: Element, tag: str) -> set[str]:
    """Reads a list such as 1,2,8 or 1-3."""
    ranges = (part.split("-") for part in element.findtext(tag, "").split(","))
    return {str(number) for ends in ranges for number in range(int(ends[0]), int(ends[-1]) + 1)}


def _payload(test: Element, random: Random) -> str:
    """A test of UNION has no payload, only what fills its columns."""
    column = test.findtext("request/char", "").replace("[CHAR]", "NULL")
    return test.findtext("request/payload") or "UNION ALL SELECT " + ",".join([column] * random.randint(1, 10))


def _filled(template: str, random: Random) -> str:
    def letters() -> str:
        return "".join(random.choices(string.ascii_letters, k=4))

    known = {"SLEEPTIME": "5", "ORIGVALUE": "1", "ORIGINAL": "1", "GENERIC_SQL_COMMENT": f"-- {letters()}"}

    def value(match: re.Match[str]) -> str:
        return known.setdefault(match[1], str(random.randrange(1000, 10_000)) if "NUM" in match[1] else letters())

    return re.sub(r"\[([A-Z][A-Z_0-9]+)\]", value, template)
