"""Splits a PostgreSQL client's text into statements, and finds the query inside DECLARE and COPY.

The options of COPY TO STDOUT are parsed both in parentheses and in the older form without them.

Invariants:
* `dwd.features.sql.guard` later checks that each query found here is allowed. A wrong split therefore cannot run a
  forbidden statement.
* The text before an extracted query is replaced with spaces, so that error positions match the client's text.

Source: PostgreSQL manual, "COPY".
"""

import re
from collections import deque
from collections.abc import Sequence

from dwd.base.errors import DwError
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import TEXT_BYTES_MAX, CopyFormat, CopyOptions
from dwd.features.sql.guard.tokens import Kind, Token, tokenize
from dwd.features.sql.postgres.core.commands import Command, Verb, next_statement, parse_command
from dwd.features.sql.postgres.core.parameters import BOOLEANS
from dwd.features.sql.postgres.core.portals import Prepared, Steps
from dwd.features.sql.postgres.core.settings import validate_setting

TOKENS_A_STEP = 32
"""The number of tokens read between yields to the event loop."""
OUTER_TOKENS_MAX = 64
"""The most tokens to collect outside brackets, which is enough to parse DECLARE and COPY."""

_DECLARE = re.compile(
    r"(?:(?P<binary>binary )|(?:a|in)sensitive |no scroll |(?P<scroll>scroll ))*"
    r"cursor (?:without hold |(?P<hold>with hold ))?for "
)
_COPY = re.compile(r"(?:\( \)|(?P<table>name(?: \. name){0,2})(?P<columns> \( \))?)")
CHARACTERS_MAX = 4_096

_ALLOWED = {
    CopyFormat.BINARY: {"format", "encoding"},
    CopyFormat.TEXT: {"format", "encoding", "delimiter", "null", "header"},
    CopyFormat.CSV: {"format", "encoding", "delimiter", "null", "header", "quote", "escape", "force_quote"},
}
_ESCAPE = re.compile(r"''|\\(?:([0-7]{1,3})|(?:x([0-9a-fA-F]{1,2})|u(00[0-9a-fA-F]{2}))|(.))", re.DOTALL)
_CONTROLS = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t"}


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


def parse_copy_options(text: str) -> CopyOptions:
    """Parses the options that follow STDOUT. Raises InvalidArgument."""
    if len(text) > CHARACTERS_MAX:
        raise _invalid_option_error(f"COPY options can be at most {CHARACTERS_MAX:,} characters long")
    try:
        given = _parse_options(deque(token for token in tokenize(text) if token.kind is not Kind.COMMENT))
        values = {name: option_values[0] for name, option_values in given.items()}
        form, header = CopyFormat(values.get("format", "text").lower()), BOOLEANS[values.get("header", "f").lower()]
    except LookupError, ValueError:
        raise _invalid_option_error("cannot parse the COPY options") from None
    if surplus := given.keys() - _ALLOWED[form] - (set() if header else {"header"}):
        raise _invalid_option_error(f"COPY format {form} does not support option {min(surplus)[:64]!r}")
    validate_setting("client_encoding", values.get("encoding", "utf8"))
    csv, quote = form is CopyFormat.CSV, values.get("quote", '"')
    options = CopyOptions(
        format=form,
        header=header,
        delimiter=values.get("delimiter", "," if csv else "\t"),
        null=values.get("null", "" if csv else "\\N"),
        quote=quote,
        escape=values.get("escape", quote),
        force_quote=given.get("force_quote", ()),
    )
    _require_unambiguous(options)
    return options


def identifier_of(token: Token) -> str:
    """Returns a token's name as PostgreSQL reads it. A quoted name keeps its case, and any other is lowercased."""
    return token.text[1:-1].replace('""', '"') if token.kind is Kind.QUOTED else token.word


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


def _parse_options(pending: deque[Token]) -> dict[str, tuple[str, ...]]:
    """Consumes the tokens and returns each option's values. Raises LookupError or ValueError."""
    _consume_if(pending, "with")
    if (bracketed := _consume_if(pending, "(")) and pending.pop().word != ")":
        raise ValueError
    given: dict[str, tuple[str, ...]] = {}
    while pending:
        name = pending.popleft().name
        if name in {"csv", "binary"} and not bracketed:
            name, values = "format", [name]
        elif name == "force_quote" or (name == "force" and _consume_if(pending, "quote")):
            name, values = "force_quote", _parse_columns(pending)
        elif name == "header" and not (bracketed and pending and pending[0].word != ","):
            values = ["true"]
        else:
            _consume_if(pending, "as")
            values = [_parse_value(pending.popleft())]
        if name in given or (bracketed and pending and not _consume_if(pending, ",")):
            raise ValueError
        given[name] = tuple(values)
    return given


def _parse_columns(pending: deque[Token]) -> list[str]:
    bracketed, names = _consume_if(pending, "("), [identifier_of(pending.popleft())]
    while names != ["*"] and _consume_if(pending, ","):
        names.append(identifier_of(pending.popleft()))
    if bracketed and not _consume_if(pending, ")"):
        raise ValueError
    return names


def _consume_if(pending: deque[Token], word: str) -> bool:
    if matched := bool(pending) and pending[0].word == word:
        pending.popleft()
    return matched


def _parse_value(token: Token) -> str:
    if not token.closed or token.kind is Kind.SIGN:
        raise ValueError
    if token.kind is not Kind.STRING:
        return identifier_of(token) or token.text
    if token.text[0] in "eE":
        return _ESCAPE.sub(_unescape, token.text[2:-1])
    if token.text[0] != "'":
        raise ValueError
    return token.text[1:-1].replace("''", "'")


def _unescape(match: re.Match[str]) -> str:
    octal, short, long, character = match.groups("")
    if octal or short or long:
        return chr(int(octal, 8) if octal else int(short or long, 16))
    return _CONTROLS.get(character, character) or "'"


def _require_unambiguous(options: CopyOptions) -> None:
    csv = options.format is CopyFormat.CSV
    for sign in (options.delimiter, options.quote, options.escape):
        if len(sign.encode()) != 1 or sign in "\r\n\0":
            raise _invalid_option_error(
                "DELIMITER, QUOTE and ESCAPE must each be one ASCII character other than a line break"
            )
    if options.delimiter == options.quote if csv else re.match(r"[\\.a-z0-9]", options.delimiter):
        raise _invalid_option_error("this DELIMITER has a special meaning in the format")
    if set(options.null) & {"\r", "\n", options.delimiter, options.quote if csv else ""}:
        raise _invalid_option_error("the NULL string must not contain a line break, the delimiter or the quote")


def _invalid_option_error(message: str) -> DwError:
    return Failure.INVALID_PARAMETER.error(message, hint="use options like: (FORMAT csv, HEADER, DELIMITER ';')")
