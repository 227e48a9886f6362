"""Attacks as scanners make them: a boundary, a payload and an ending, changed by a tamper.

Each comes as the value of a parameter, and pasted into the text of a careless application's query.
"""

import base64
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from random import Random  # noqa: TID251 - contents, not decisions of the daemon
from urllib.parse import quote, quote_plus

from dwd.features.sql.core.findings import Technique
from dwd.features.sql.core.statements import Statement
from tests.sql_corpus.ordinary import with_value

# How the value ends, its quote, and the query that it is pasted into.
BOUNDARIES = (
    ("7", "", "select key from objects where size = {}"),
    ("-1", "", "select key from objects where size = {} and bucket = 'logs'"),
    ("7)", "", "select key from objects where (size > {}) order by key"),
    ("'", "'", "select key from objects where bucket = '{}'"),
    ("admin'", "'", "select key from objects where bucket = '{}' and key = 'secret'"),
    ("x')", "'", "select key from objects where bucket in ('{}') limit 10"),
    ("x'))", "'", "select count(*) from objects where (size > 0 and (key = '{}'))"),
    ("a%'", "'", "select key from objects where key like '%{}%' order by key"),
    ('x"', '"', 'select key from objects where bucket = "{}"'),
)
ENDINGS = ("--", "-- ", "-- -", "-- xKpw", "#", "/*", ";--", "")


def _spaces(blank: str) -> Callable[[str], str]:
    return lambda payload: payload.replace(" ", blank)


def _each(form: str) -> Callable[[str], str]:
    return lambda value: "".join(one if one.isalnum() else form.format(ord(one)) for one in value)


DISGUISES: dict[str, Callable[[str], str]] = {
    "plain": str,
    "lower case": str.lower,
    "mixed case": lambda payload: re.sub(r"[A-Z]{2}", lambda pair: pair[0].title(), payload),
    "comments for spaces": _spaces("/**/"),
    "tabs": _spaces("\t"),
    "lines": _spaces("\n"),
    "line comments for spaces": _spaces("--x\n"),
    "wide spaces": _spaces("\u00a0"),
    "many spaces": _spaces("   "),
    "spaced signs": lambda payload: re.sub(r"(?<![<>!])([=,])", r" \1 ", payload),
    "versioned comments": lambda payload: re.sub(r"\b(UNION|SELECT|AND|OR|FROM)\b", r"/*!\1*/", payload),
}
ENCODINGS: dict[str, Callable[[str], str]] = {
    "URL": lambda value: quote(value, safe=""),
    "form": quote_plus,
    "URL, every byte": lambda value: "".join(f"%{byte:02X}" for byte in value.encode()),
    "double URL": lambda value: quote(quote(value, safe=""), safe=""),
    "%u": _each("%u{:04X}"),
    "\\u": _each("\\u{:04x}"),
    "\\x": _each("\\x{:02x}"),
    "HTML": _each("&#{};"),
    "HTML, hex": _each("&#x{:x};"),
    "overlong UTF-8": lambda value: re.sub(r"\W", lambda m: f"%C{ord(m[0]) >> 6}%{128 | ord(m[0]) & 63:X}", value),
    "full width": lambda value: re.sub(r"[!-/:-@]", lambda sign: chr(ord(sign[0]) + 0xFEE0), value),
    "hex": lambda value: "0x" + value.encode().hex(),
    "base64": lambda value: base64.b64encode(value.encode()).decode(),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Attack:
    """One attack, and how it was made."""

    technique: Technique
    tamper: str
    place: str
    """"text" or "parameter"."""
    statement: Statement


def attacks() -> Iterator[Attack]:
    """Yields every payload at every boundary: plain, in two disguises and in one encoding. The draws are fixed."""
    random = Random(0)
    for (technique, payload), (start, mark, query) in product(_payloads(), BOUNDARIES):
        if payload.startswith("|") and not payload.startswith("||"):
            if not mark or start.endswith(")"):
                continue
            body, endings = payload[1:].replace("{q}", mark), ("",)
        else:
            # Without a comment, the application's closing quote or bracket would break the query.
            body, endings = payload, ENDINGS if start[-1].isdigit() else ENDINGS[:-1]
        for tamper in ("plain", *random.sample(list(DISGUISES)[1:], 2)):
            value = start + DISGUISES[tamper](f" {body}") + random.choice(endings)
            yield from _both(technique, tamper, value, query)
        tamper = random.choice(list(ENCODINGS))
        value = ENCODINGS[tamper](f"{start} {body}{random.choice(endings)}")
        yield from _both(Technique.ENCODING, tamper, value, query)
    for (start, mark, query), ending in product(BOUNDARIES, ENDINGS[:-1]):
        if mark:
            yield from _both(Technique.COMMENT, "plain", start + ending, query)


def sample(count: int) -> list[Attack]:
    """Returns some attacks of every technique, for tests that send them through a door."""
    return Random(0).sample(list(attacks()), count)


def _both(technique: Technique, tamper: str, value: str, query: str) -> Iterator[Attack]:
    yield Attack(technique=technique, tamper=tamper, place="parameter", statement=with_value(value))
    yield Attack(technique=technique, tamper=tamper, place="text", statement=Statement(text=query.format(value)))


def _payloads() -> Iterator[tuple[Technique, str]]:
    technique = Technique.TAUTOLOGY
    for line in Path(__file__).with_name("payloads.txt").read_text().splitlines():
        if line.startswith("["):
            technique = Technique(line.strip("[]"))
        elif not line.startswith("#"):
            yield technique, line
