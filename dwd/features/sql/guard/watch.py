"""Detects SQL injection in a statement's text and parameters.

Detection only warns of an attack. The real defenses are that parameters are never interpolated and that all statements
are read-only. Detection therefore prefers false negatives to false positives. The query text is searched for a payload
that an application may have pasted into it. Each parameter value is checked for what it would do if it were pasted into
a query.

Payloads evade filters with encodings, so these are undone: URL, HTML, escapes, homoglyphs, hex and base64.
"""

import base64
import html
import re
import unicodedata
from collections.abc import Iterator
from itertools import chain, filterfalse, islice
from urllib.parse import unquote_to_bytes

from dwd.features.sql.core.findings import InjectionFinding, Technique
from dwd.features.sql.core.statements import TEXT_BYTES_MAX, Statement, Value
from dwd.features.sql.guard import signatures
from dwd.features.sql.guard.skeletons import KEYWORDS, Skeleton, skeleton_of

FINDINGS_MAX = 32
VALUE_CHARACTERS_MAX = 16 << 10
VALUE_TOKENS_MAX = 200
VALUES_MAX = 2000
VALUES_CHARACTERS_MAX = 128 << 10
"""The most characters to inspect across all values of a statement.

Input beyond this limit, or beyond the other limits on values above, is not inspected.
"""

_QUERIES = (" select ", " explain ", " with ", " from ", " ( ")
_SENTENCE_TOKENS = 8
_PROSE_WORDS = 3
_OTHER_CLOSINGS = re.compile(r"^\w*+(?:`|\]|\$\$|\*/)")
_PATTERN_END = re.compile(r"""\w*+%['"]""")
_REQUEST = re.compile(r"(?:https?:)?/[^\s?]*+\?")
"""Matches the start of a URL with a query string.

Such a URL is not reported even if it contains an attack. A query that compares a column with it is probably searching a
web server's log for attacks.
"""
_PLAIN = re.compile(r"[\w./:@-]*+")
LAYERS_MAX = 3

_ESCAPE = re.compile(r"(?:%u|\\u)([0-9a-fA-F]{4})|\\x([0-9a-fA-F]{2})")
_PERCENT = re.compile(r"%[0-9a-fA-F]{2}")
_ENTITY = re.compile(r"&(?:#[0-9]{1,7}|#[xX][0-9a-fA-F]{1,6}|[a-zA-Z]{2,8});")
_OVERLONG = re.compile(rb"([\xc0\xc1])([\x80-\xbf])")
_HEX = re.compile(r"(?:0[xX]|\\x)?((?>[0-9a-fA-F]{2}){4,}+)")
_BASE64 = re.compile(r"[A-Za-z0-9+/_-]{6,}+={0,2}")
_LOOK_ALIKE = str.maketrans("\u02b9\u02bc\u2018\u2019\u2032\u201c\u201d", "'''''\"\"")


def detect_injections(statement: Statement) -> tuple[InjectionFinding, ...]:
    """Returns the suspected SQL injections in the statement. It takes linear time, and raises nothing."""
    techniques = _scan_text(statement.text[:TEXT_BYTES_MAX]) | _scan_script(statement)
    findings = [InjectionFinding(technique=technique) for technique in sorted(techniques)]
    named = ((name, text) for name, value in statement.parameters.items() for text in _extract_strings(value))
    for name, text in _truncate_values(named):
        findings += [InjectionFinding(technique=technique, parameter=name) for technique in sorted(_scan_value(text))]
    return tuple(dict.fromkeys(findings))[:FINDINGS_MAX]


def iter_decodings(text: str) -> Iterator[str]:
    """Removes one layer of encoding at a time and yields each result, until the text stops changing."""
    for _ in range(LAYERS_MAX):
        plain = _decode_hex_or_base64(text) or _decode_escapes(text)
        if plain == text:
            return
        yield plain
        text = plain


def _scan_text(text: str) -> set[Technique]:
    skeleton = skeleton_of(text)
    return _scan_query(skeleton) or _scan_operands(skeleton)


def _scan_operands(skeleton: Skeleton) -> set[Technique]:
    suspects = chain(filterfalse(_REQUEST.match, skeleton.operands), filter(_closes_pattern, skeleton.patterns))
    operands = _truncate_values(("", operand) for operand in suspects)
    return next(filter(None, (_scan_encoded_value(operand) for _, operand in operands)), set())


def _scan_script(statement: Statement) -> set[Technique]:
    """Returns the injection techniques found when the statement is scanned together with the text that follows it.

    This detects extra statements that were injected through a value. Each later query is also inspected when it runs.
    """
    if not statement.following:
        return set()
    skeleton = skeleton_of((statement.text + statement.following)[:TEXT_BYTES_MAX])
    clause = signatures.FIRST_CLAUSE.search(skeleton.text)
    if clause is None:
        return set()
    rest = signatures.SESSION_COMMANDS.sub(" ; w ", skeleton.text[clause.start() :])
    techniques = signatures.IN_TEXT.detect(signatures.IDIOMS.sub(" w", rest))
    return techniques | {Technique.COMMENT} if skeleton.swallows else techniques or _scan_operands(skeleton)


def _closes_pattern(pattern: str) -> bool:
    """Returns whether a LIKE pattern, once decoded, tries to end its own string literal with `%'`.

    An injection payload does that. An analyst's search for encoded attacks in a log does not.
    """
    return any(_PATTERN_END.match(plain) for plain in iter_decodings(pattern[:VALUE_CHARACTERS_MAX]))


def _scan_query(skeleton: Skeleton) -> set[Technique]:
    clause = signatures.FIRST_CLAUSE.search(skeleton.text)
    if clause is None or not skeleton.text.startswith(_QUERIES):
        return set()
    own, rest = skeleton.text[: clause.start()], signatures.IDIOMS.sub(" w", skeleton.text[clause.start() :])
    techniques = signatures.IN_TEXT.detect(rest)
    if not signatures.READS_CATALOGUE.search(own):
        techniques |= signatures.BESIDE_DATA.detect(rest)
    if skeleton.swallows or (skeleton.disguised and (techniques or signatures.WIDENS.search(rest))):
        techniques.add(Technique.COMMENT)
    return techniques


def _scan_value(text: str) -> set[Technique]:
    """Returns the injection techniques that are found in a parameter value, as given or after decoding."""
    return _scan_plain_value(text) or _scan_encoded_value(text)


def _scan_encoded_value(text: str) -> set[Technique]:
    for plain in iter_decodings(text):
        if techniques := _scan_plain_value(plain):
            return techniques | {Technique.ENCODING}
    return set()


def _scan_plain_value(text: str) -> set[Technique]:
    if _PLAIN.fullmatch(text):
        return set()
    for fragment in _simulate_pasting(text):
        skeleton = skeleton_of(fragment, VALUE_TOKENS_MAX)
        breaks_out = signatures.BREAKS_OUT.search(skeleton.text) and not _is_prose(skeleton.text)
        techniques = signatures.UNMISTAKABLE.detect(skeleton.text)
        techniques |= signatures.IN_VALUE.detect(skeleton.text) if breaks_out else set()
        if signatures.ONLY_CUTS.search(skeleton.text) or (techniques and skeleton.disguised):
            techniques.add(Technique.COMMENT)
        if techniques:
            return techniques
    return set()


def _simulate_pasting(text: str) -> Iterator[str]:
    """Yields the SQL that a parser would see if the value were pasted into a query.

    The value is tried in place of a number, and then inside each kind of quotes that it could close.
    """
    yield text.removeprefix("-")
    if "'" in text:
        yield "'" + text
    if '"' in text:
        # Other databases take double quotes for strings.
        yield "'' " + text.partition('"')[2].replace('"', "'")
    if closing := _OTHER_CLOSINGS.search(text):
        yield "'' " + text[closing.end() :]


def _is_prose(skeleton: str) -> bool:
    """Returns whether the text looks like prose rather than SQL: three non-keywords in a row occur near its start."""
    run = 0
    for symbol in skeleton.split(maxsplit=_SENTENCE_TOKENS)[:_SENTENCE_TOKENS]:
        run = run + 1 if symbol.isalpha() and symbol.islower() and symbol not in KEYWORDS else 0
        if run == _PROSE_WORDS:
            return True
    return False


def _extract_strings(value: Value) -> Iterator[str]:
    waiting = [value]
    while waiting:
        item = waiting.pop()
        if isinstance(item, tuple):
            waiting += reversed(item)
        elif isinstance(item, bytes):
            yield item[:VALUE_CHARACTERS_MAX].decode(errors="replace")
        elif isinstance(item, str):
            yield item


def _truncate_values(named: Iterator[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    left = VALUES_CHARACTERS_MAX
    for name, text in islice(named, VALUES_MAX):
        yield name, text[:VALUE_CHARACTERS_MAX]
        left -= min(len(text), VALUE_CHARACTERS_MAX)
        if left <= 0:
            return


def _decode_hex_or_base64(text: str) -> str:
    """Decodes text that is entirely hex or base64. Returns an empty string for any other text."""
    try:
        if digits := _HEX.fullmatch(text):
            return bytes.fromhex(digits[1]).decode()
        if _BASE64.fullmatch(text):
            return base64.b64decode(text + "==", altchars=b"-_" if "-" in text or "_" in text else None).decode()
    except ValueError:
        return ""
    return ""


def _decode_escapes(text: str) -> str:
    text = _ESCAPE.sub(lambda match: chr(int(match[1] or match[2], 16)), text)
    text = _ENTITY.sub(lambda match: html.unescape(match[0]), text)
    if " " not in text:
        text = text.replace("+", " ")
    if _PERCENT.search(text):
        raw = unquote_to_bytes(text.encode(errors="replace"))
        raw = _OVERLONG.sub(lambda match: bytes([(match[1][0] & 1) << 6 | match[2][0] & 0x3F]), raw)
        text = raw.decode(errors="replace")
    if text.isascii():
        return text
    # One character at a time, because normalizing a run of combining marks takes quadratic time.
    narrow = {ord(character): unicodedata.normalize("NFKC", character)[:1] for character in set(text)}
    return text.translate(narrow).translate(_LOOK_ALIKE)
