"""Adds the invalid value and its line number to a policy validation error."""

import json
import re

from dwd.base.errors import InvalidArgument

_TOKEN = re.compile(r'"(?>[^"\\]|\\.)*+"|[{}]')
_VALUE_FIELDS = ("action", "resource", "key", "value", "variable", "principal")
_STATEMENT_DEPTH = 2


def add_error_location(error: InvalidArgument, document: str, number: int) -> InvalidArgument:
    """Returns a copy of the error that includes the invalid value and its line number.

    If the value is not found, the line is where statement `number` begins. `document` must be valid JSON.
    """
    value = next((str(error.fields[name]) for name in _VALUE_FIELDS if name in error.fields), "")
    tokens = _find_statement_tokens(document, number)
    strings = [(json.loads(token[0]).lower(), token.start()) for token in tokens if token[0].startswith('"')]
    offsets = [offset for text, offset in strings if text == value.lower()]
    offsets += [offset for text, offset in strings if value and value.lower() in text]
    line = document.count("\n", 0, offsets[0] if offsets else tokens[0].start()) + 1
    message = f"{error.message}: {value!r}" if value else error.message
    return InvalidArgument(error.code, f"{message} (line {line})", hint=error.hint, **error.fields, line=line)


def _find_statement_tokens(document: str, number: int) -> list[re.Match[str]]:
    tokens, depth, count = [], 0, 0
    for token in _TOKEN.finditer(document):
        depth += (token[0] == "{") - (token[0] == "}")
        count += token[0] == "{" and depth == _STATEMENT_DEPTH
        if count == number and depth >= _STATEMENT_DEPTH:
            tokens.append(token)
    return tokens
