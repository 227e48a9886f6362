"""Splits a PostgreSQL client's text into statements, and finds the query inside DECLARE and COPY.

Invariants:
* `dwd.features.sql.guard` later checks that each query found here is allowed. A wrong split therefore cannot run a
  forbidden statement.
* The text before an extracted query is replaced with spaces, so that error positions match the client's text.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import TEXT_BYTES_MAX
from dwd.features.sql.guard.tokens import Kind, Token, tokenize
from dwd.features.sql.postgres.core.commands import Command, Verb, next_statement, parse_command
from dwd.features.sql.postgres.core.copy_options import identifier_of, parse_copy_options
from dwd.features.sql.postgres.core.portals import Prepared, Steps

TOKENS_A_STEP = 32
"""The number of tokens read between yields to the event loop."""
OUTER_TOKENS_MAX = 64
"""The most tokens to collect outside brackets, which is enough to parse DECLARE and COPY."""

_DECLARE = re.compile(
    r"(?:(?P<binary>binary )|(?:a|in)sensitive |no scroll |(?P<scroll>scroll ))*"
    r"cursor (?:without hold |(?P<hold>with hold ))?for "
)
_COPY = re.compile(r"(?:\( \)|(?P<table>name(?: \. name){0,2})(?P<columns> \( \))?)")


def parse_statement(text: str, start: int) -> Steps[tuple[Prepared, int]]:
    """Returns the statement that begins at `start`, and where the next one begins."""
    if parsed := parse_command(text, start):
        return Prepared(text="", command=parsed[0]), parsed[1]
    text = _slice_padded(text, start, len(text))
    if len(text) > TEXT_BYTES_MAX:
        return Prepared(text=text, command=None), len(text)  # the guard refuses and records it
    outer, end = yield from _read_outer_tokens(text)
    if not outer:
        return Prepared(text="", command=Command(verb=Verb.EMPTY)), end
    verb = outer[0].word
    wrapped = (
        _parse_declare(text[:end], outer)
        if verb == "declare"
        else _parse_copy(text[:end], outer)
        if verb == "copy"
        else None
    )
    following = next_statement(text, end)
    if wrapped is None and following == len(text):
        return Prepared(text=text, command=None), following
    prepared = wrapped or Prepared(text=text[:end], command=None)
    prepared.following = text[outer[-1].end if prepared.copy else end :]
    return prepared, max(following, min(end + 1, len(text)))


def _read_outer_tokens(text: str) -> Steps[tuple[list[Token], int]]:
    """Returns the first statement's leading top-level tokens, and the offset at which the statement ends.

    The outermost parentheses are included, but the tokens inside them are not.
    """
    outer: list[Token] = []
    depth = 0
    for count, token in enumerate(tokenize(text), 1):
        if count % TOKENS_A_STEP == 0:
            yield b""
        if token.text == ";" and outer and depth <= 0:
            return outer, token.start
        if (token.kind is Kind.COMMENT and token.closed) or token.text == ";":
            continue
        if not outer and token.word not in {"declare", "copy"} and text.find(";", token.end) < 0:
            return [token], len(text)
        depth -= token.text == ")"
        if depth <= 0 and len(outer) < OUTER_TOKENS_MAX:
            outer.append(token)
        depth += token.text == "("
    return outer, len(text)


def _parse_declare(text: str, outer: Sequence[Token]) -> Prepared:
    match = _DECLARE.match("".join(f"{token.word} " for token in outer[2:]))
    if match is None or not outer[1].name:
        hint = "write DECLARE name CURSOR FOR SELECT ..."
        raise Failure.SYNTAX.error("invalid DECLARE statement", hint=hint, position=outer[0].start + 1)
    if match["scroll"]:
        raise Failure.NOT_SUPPORTED.error("a cursor can only move forward", hint="omit SCROLL")
    command = Command(
        verb=Verb.DECLARE, name=identifier_of(outer[1]), binary=bool(match["binary"]), hold=bool(match["hold"])
    )
    return Prepared(text=_slice_padded(text, outer[1 + match[0].count(" ")].end, len(text)), command=command)


def _parse_copy(text: str, outer: Sequence[Token]) -> Prepared | None:
    """Parses COPY TO STDOUT. Returns None for other forms of COPY, which the guard rejects and records."""
    words = [token.word for token in outer]
    to = words.index("to") if "to" in words else 0
    source = outer[1:to]
    match = _COPY.fullmatch(" ".join("name" if token.name else token.word for token in source))
    if match is None or words[to + 1 : to + 2] != ["stdout"]:
        return None
    if not match["table"]:
        query = _slice_padded(text, source[0].end, source[1].start)
    elif match["columns"]:
        table, columns = text[source[0].start : source[-2].start], text[source[-2].end : source[-1].start]
        query = " " * outer[0].start + "FROM " + table + " SELECT " + columns
    else:
        query = "FROM".rjust(outer[0].end) + text[outer[0].end : source[-1].end]
    return Prepared(text=query, command=None, copy=parse_copy_options(text[outer[to + 1].end :]))


def _slice_padded(text: str, start: int, end: int) -> str:
    return " " * start + text[start:end]
