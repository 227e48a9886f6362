"""Parses the options of COPY TO STDOUT, both in parentheses and in the older form without them.

Source: PostgreSQL manual, "COPY".
"""

from __future__ import annotations

import re
from collections import deque

from dwd.base.errors import DwError
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import CopyFormat, CopyOptions
from dwd.features.sql.guard.tokens import Kind, Token, tokenize
from dwd.features.sql.postgres.core.parameters import BOOLEANS
from dwd.features.sql.postgres.core.settings import validate_setting

CHARACTERS_MAX = 4_096

_ALLOWED = {
    CopyFormat.BINARY: {"format", "encoding"},
    CopyFormat.TEXT: {"format", "encoding", "delimiter", "null", "header"},
    CopyFormat.CSV: {"format", "encoding", "delimiter", "null", "header", "quote", "escape", "force_quote"},
}
_ESCAPE = re.compile(r"''|\\(?:([0-7]{1,3})|(?:x([0-9a-fA-F]{1,2})|u(00[0-9a-fA-F]{2}))|(.))", re.DOTALL)
_CONTROLS = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t"}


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
