"""Looks for SQL injection in the text of a statement and in its parameters.

The watch is an alarm and no defence: parameters never enter text, and the grammar only reads. So it prefers missing an
attack to accusing an analyst. A text is judged as a query that an application has pasted a payload into.
A value is judged by what it would do if an application pasted it into a query.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import chain, filterfalse, islice

from dwd.features.sql.core.findings import InjectionFinding, Technique
from dwd.features.sql.core.statements import TEXT_BYTES_MAX, Statement, Value
from dwd.features.sql.guard import signatures
from dwd.features.sql.guard.decoding import decodings
from dwd.features.sql.guard.skeletons import KEYWORDS, Skeleton, skeleton_of

FINDINGS_MAX = 32
VALUE_CHARACTERS_MAX = 16 << 10
VALUE_TOKENS_MAX = 200
VALUES_MAX = 2000
VALUES_CHARACTERS_MAX = 128 << 10
"""This bounds all values of one statement together. The watch does not look beyond these bounds."""

_QUERIES = (" select ", " explain ", " with ", " from ", " ( ")
_SENTENCE_TOKENS = 8
_PROSE_WORDS = 3
_OTHER_CLOSINGS = re.compile(r"^\w*+(?:`|\]|\$\$|\*/)")
_PATTERN_END = re.compile(r"""\w*+%['"]""")
_REQUEST = re.compile(r"(?:https?:)?/[^\s?]*+\?")
"""A query that compares with a whole URL looks an attack up in a log."""
_PLAIN = re.compile(r"[\w./:@-]*+")


def inspect(statement: Statement) -> tuple[InjectionFinding, ...]:
    """Returns what looks like an injection. It takes linear time, and raises nothing."""
    techniques = _in_text(statement.text[:TEXT_BYTES_MAX]) | _in_script(statement)
    found = [InjectionFinding(technique=technique) for technique in sorted(techniques)]
    named = ((name, text) for name, value in statement.parameters.items() for text in _texts(value))
    for name, text in _within_bounds(named):
        found += [InjectionFinding(technique=technique, parameter=name) for technique in sorted(_in_value(text))]
    return tuple(dict.fromkeys(found))[:FINDINGS_MAX]


def _in_text(text: str) -> set[Technique]:
    skeleton = skeleton_of(text)
    return _in_query(skeleton) or _in_operands(skeleton)


def _in_operands(skeleton: Skeleton) -> set[Technique]:
    suspects = chain(filterfalse(_REQUEST.match, skeleton.operands), filter(_closes_pattern, skeleton.patterns))
    operands = _within_bounds(("", operand) for operand in suspects)
    return next(filter(None, (_in_encoded_value(operand) for _, operand in operands)), set())


def _in_script(statement: Statement) -> set[Technique]:
    """Looks for statements that were pasted behind a value. Each later query is also inspected when its turn comes."""
    if not statement.following:
        return set()
    skeleton = skeleton_of((statement.text + statement.following)[:TEXT_BYTES_MAX])
    clause = signatures.FIRST_CLAUSE.search(skeleton.text)
    if clause is None:
        return set()
    rest = signatures.SESSION_COMMANDS.sub(" ; w ", skeleton.text[clause.start() :])
    found = signatures.IN_TEXT.found_in(signatures.IDIOMS.sub(" w", rest))
    return found | {Technique.COMMENT} if skeleton.swallows else found or _in_operands(skeleton)


def _closes_pattern(pattern: str) -> bool:
    """Analysts search logs for encoded attacks. A payload that is made for a pattern first ends it, with %'."""
    return any(_PATTERN_END.match(plain) for plain in decodings(pattern[:VALUE_CHARACTERS_MAX]))


def _in_query(skeleton: Skeleton) -> set[Technique]:
    clause = signatures.FIRST_CLAUSE.search(skeleton.text)
    if clause is None or not skeleton.text.startswith(_QUERIES):
        return set()
    own, rest = skeleton.text[: clause.start()], signatures.IDIOMS.sub(" w", skeleton.text[clause.start() :])
    found = signatures.IN_TEXT.found_in(rest)
    if not signatures.READS_CATALOGUE.search(own):
        found |= signatures.BESIDE_DATA.found_in(rest)
    if skeleton.swallows or (skeleton.disguised and (found or signatures.WIDENS.search(rest))):
        found.add(Technique.COMMENT)
    return found


def _in_value(text: str) -> set[Technique]:
    return _in_plain_value(text) or _in_encoded_value(text)


def _in_encoded_value(text: str) -> set[Technique]:
    for plain in decodings(text):
        if found := _in_plain_value(plain):
            return found | {Technique.ENCODING}
    return set()


def _in_plain_value(text: str) -> set[Technique]:
    if _PLAIN.fullmatch(text):
        return set()
    for fragment in _pasted(text):
        skeleton = skeleton_of(fragment, VALUE_TOKENS_MAX)
        breaks_out = signatures.BREAKS_OUT.search(skeleton.text) and not _is_prose(skeleton.text)
        found = signatures.UNMISTAKABLE.found_in(skeleton.text)
        found |= signatures.IN_VALUE.found_in(skeleton.text) if breaks_out else set()
        if signatures.ONLY_CUTS.search(skeleton.text) or (found and skeleton.disguised):
            found.add(Technique.COMMENT)
        if found:
            return found
    return set()


def _pasted(text: str) -> Iterator[str]:
    """Yields what a parser would see of the value in the place of a number, and inside each kind of quotes."""
    yield text.removeprefix("-")
    if "'" in text:
        yield "'" + text
    if '"' in text:
        # Other databases take double quotes for strings.
        yield "'' " + text.partition('"')[2].replace('"', "'")
    if closing := _OTHER_CLOSINGS.search(text):
        yield "'' " + text[closing.end() :]


def _is_prose(skeleton: str) -> bool:
    """Says whether three words that are no keywords follow each other early on. SQL hardly ever has that."""
    run = 0
    for symbol in skeleton.split(maxsplit=_SENTENCE_TOKENS)[:_SENTENCE_TOKENS]:
        run = run + 1 if symbol.isalpha() and symbol.islower() and symbol not in KEYWORDS else 0
        if run == _PROSE_WORDS:
            return True
    return False


def _texts(value: Value) -> Iterator[str]:
    waiting = [value]
    while waiting:
        one = waiting.pop()
        if isinstance(one, tuple):
            waiting += reversed(one)
        elif isinstance(one, bytes):
            yield one[:VALUE_CHARACTERS_MAX].decode(errors="replace")
        elif isinstance(one, str):
            yield one


def _within_bounds(named: Iterator[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    left = VALUES_CHARACTERS_MAX
    for name, text in islice(named, VALUES_MAX):
        yield name, text[:VALUE_CHARACTERS_MAX]
        left -= min(len(text), VALUE_CHARACTERS_MAX)
        if left <= 0:
            return
