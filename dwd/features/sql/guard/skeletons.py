"""Normalizes SQL, or a fragment of it, into a "skeleton" that injection signatures are matched against.

Differences in spacing and case are removed, as are comments and the values of literals. A skeleton is a string of
tokens, with one space before and after each. Words and operators are in lowercase. These uppercase symbols replace
parts of the text:

    S, N, P, Q    a string, a number, a parameter, a quoted name
    TRUE, FALSE   constant conditions as query builders write them, such as 1=1 and 1=0
    PROBE         a comparison of two literals as attack scanners write it, such as 4711=4712 and 'abc'='abc'
    SAME          any other comparison of two literals, or of a name with itself, that is true
    OTHER         like SAME, but the comparison is false
    CHAR, HEX     a letter written as its character code, and a string written as 0x...
    CUT           a comment that ends the text and has no meaningful content
"""

import operator
import re
import string
from collections.abc import Callable, Iterator, Sequence
from itertools import islice, pairwise
from typing import Any

from dwd.base.frozen import frozen
from dwd.features.sql.guard.tokens import Kind, Token, tokenize

OPERANDS_MAX = 200

KEYWORDS = frozenset(
    """
    add all alter analyse and as asc attach begin between boolean by call case copy create cross database declare
    delay delete desc distinct drop dumpfile else end exec execute exists export from function glob global grant group
    having if ilike immediate in inner insert install int into is join left like limit load login macro mode not null
    offset on or order outfile pragma procedure regexp replace rlike role schema select set shutdown table then time
    to top truncate union update user using values view waitfor when where with xor
    """.split()  # noqa: SIM905 - a list would take a line for each
)
_COMPARE: dict[str, Callable[[Any, Any], bool]] = {
    **dict.fromkeys(("=", "==", "<=>", "like", "ilike", "rlike", "regexp", "glob"), operator.eq),
    **dict.fromkeys(("<>", "!="), operator.ne),
    "<": operator.lt,
    ">": operator.gt,
    "<=": operator.le,
    ">=": operator.ge,
}
_BEFORE_CONDITION = frozenset(
    ["(", ",", ";", "!", "&&", "||", "^", "and", "having", "not", "on", "or", "select", "when", "where", "xor"]
)
_GOES_ON = frozenset(["(", ".", "::", "+", "-", "*", "/", "%", "["])
_IDIOMS = frozenset({"0", "1", "2"})
_EVERYTHING = frozenset({"all", "any", "*", "$__all", "__all__", "(all)", "-1"})
_SWITCHES = frozenset({"true", "false", "yes", "no", "y", "n", "on", "off", "none", "null"})
_MEANINGFUL = re.compile(r"[A-Z]?[a-z]{2,}|[A-Z]{2,}|20[0-3][0-9]|[^-_ /]*+[-_ /].*+")
"""Matches a literal that a person might write: a word, a year or a date. Attack scanners use random characters."""
_SYMBOLS = {Kind.STRING: "S", Kind.NUMBER: "N", Kind.PARAMETER: "P", Kind.QUOTED: "Q"}
_SYNONYMS = {"&&": "and", "true": "TRUE", "false": "FALSE"}
_LETTER_CODES = frozenset(str(ord(letter)) for letter in string.ascii_letters + string.digits)
_NEAR_TOKENS = 12
_PROBE_DIGITS = 3
_HEX_TEXT = re.compile(r"[xX](?>[2-7][0-9a-fA-F]){3,}+")
_HEX = re.compile(r"[xX][0-9a-fA-F]++")
_MYSQL_COMMENT = re.compile(r"/\*M?![0-9]{0,6}([^*]*+)\*/")
_SPLIT_WORDS = re.compile(r"\b[A-Za-z]++(?>/\*\*/[A-Za-z]++)++")
_PIECES_MAX = 10
_BARE_OPERAND = re.compile(r"[\w ]{0,40}[\uff01-\uff20].{0,1024}|\S{8,1024}")  # the first has full-width signs
# Scanners put a dash or four random letters behind the sign of a comment. What follows is the application's own text.
_COMMENT = r"(?:--|\#|/\*|\x00)[-+ \t]{0,8}(?:(?![A-Z]?[a-z]{3,4}\b|[A-Z]{4}|ToDo)[A-Za-z]{4}\b)?"
_NEXT_CLAUSE = r"(?i:(?:and|or) [\w.(]{1,80} ?(?:[=<>!]|(?:like|in|is|not)\b)|order by\b|group by\b|limit \d)"
_SAYS_NOTHING = re.compile(rf"{_COMMENT}(?:[-;\x00\s]*+$|\))")
_HIDES_CLAUSE = re.compile(rf"{_COMMENT} ?{_NEXT_CLAUSE}")
_SWALLOWS = re.compile(rf"""{_COMMENT}(?:\w{{4}})?%?['"][) ]{{0,8}}(?:;?\s*+$|{_NEXT_CLAUSE}|(?i:to stdout))""")
_BLANK_COMMENT = re.compile(r"\s*+--[-\s]*+")


@frozen
class Skeleton:
    """A normalized form of SQL text, with facts about its comments and strings."""

    text: str
    disguised: bool
    """Whether comments replace spaces or contain MySQL code."""
    swallows: bool
    """Whether a comment hides the closing quote of a string."""
    operands: tuple[str, ...]
    """The right-hand operands of comparisons, as written."""
    patterns: tuple[str, ...]
    """The LIKE patterns, without leading and trailing wildcards."""


def skeleton_of(text: str, tokens_max: int | None = None) -> Skeleton:
    """Normalizes SQL text into a `Skeleton`. With `tokens_max`, only that many leading tokens are read."""
    text, versioned = _MYSQL_COMMENT.subn(r" \1 ", text)
    text = _SPLIT_WORDS.sub(_rejoin_keywords, text)
    code: list[Token] = []
    tight, last, cut, swallows, quoted = 0, 0, False, False, False
    for token in islice(tokenize(text), tokens_max):
        ends = token.text in ("#", "\0") and not text[token.end : token.end + 1].strip(" -'\")%\0")
        if token.kind is not Kind.COMMENT and not ends:
            code.append(token)
            cut, quoted = False, quoted or token.kind in (Kind.STRING, Kind.QUOTED)
            continue
        comment = text[token.start :] if ends else token.text
        touches = bool(code) and code[-1].end == token.start
        swallows = swallows or bool(quoted and _SWALLOWS.match(comment))
        # On a line of its own, an empty comment is just a separator.
        empty = _SAYS_NOTHING.match(comment) and not (code and "\n" in text[max(code[-1].end, last) : token.start])
        cut = not token.closed or bool(empty or (touches and _HIDES_CLAUSE.match(comment)))
        if ends:
            break
        last = token.end
        tight += touches and comment.endswith("*/") and " " not in comment and text[last : last + 1] not in " ,)\r\n"
    symbols = list(_to_symbols(code))
    if cut and tokens_max is None and _ends_in_harmless_comment(text, code, symbols):
        cut = False
    return Skeleton(
        text=" ".join(["", *symbols, *(["CUT"] if cut or swallows else []), ""]),
        disguised=versioned > 0 or tight > 1,
        swallows=swallows,
        operands=tuple(islice(_find_operands(text, code), OPERANDS_MAX)),
        patterns=tuple(islice(_find_like_patterns(code), OPERANDS_MAX)),
    )


def _ends_in_harmless_comment(text: str, code: Sequence[Token], symbols: Sequence[str]) -> bool:
    """Returns whether a multiline query ends in a condition such as 1=1, followed by an empty comment.

    That ending is typical of a query that a person has edited, so it is not treated as an attack.
    """
    if "\n" not in text or next((symbol for symbol in reversed(symbols) if symbol not in ");"), "") not in (
        "TRUE",
        "FALSE",
    ):
        return False
    # Scanners write line breaks in the place of all spaces.
    line = text[: code[-1].end].rpartition("\n")[2]
    return " " in line and bool(_BLANK_COMMENT.fullmatch(text, code[-1].end))


def _rejoin_keywords(match: re.Match[str]) -> str:
    """Rejoins keywords that comments have split, as in UN/**/ION."""
    pieces, words, start = match[0].split("/**/"), [], 0
    while start < len(pieces):
        count = next(
            (n for n in range(_PIECES_MAX, 1, -1) if "".join(pieces[start : start + n]).lower() in KEYWORDS), 1
        )
        words.append("".join(pieces[start : start + count]))
        start += count
    return "/**/".join(words)


def _find_operands(text: str, code: Sequence[Token]) -> Iterator[str]:
    for index in range(2, len(code)):
        token, before = code[index], code[index - 1].word
        if before not in ("=", "<", ">") and (code[index - 2].word, before) != ("in", "("):
            continue
        if token.kind in (Kind.STRING, Kind.QUOTED):
            yield _unquote(token)
        elif bare := _BARE_OPERAND.match(text, token.start):
            yield bare[0].rstrip(");")


def _find_like_patterns(code: Sequence[Token]) -> Iterator[str]:
    for before, token in pairwise(code):
        if token.kind is Kind.STRING and before.word in ("like", "ilike"):
            yield _unquote(token).removeprefix("%").removesuffix("%")


def _to_symbols(code: Sequence[Token]) -> Iterator[str]:
    index = 0
    while index < len(code):
        symbols, length = _fold_comparison(code, index) or _fold_encoded(code, index) or (_to_symbol(code[index]), 1)
        yield symbols
        index += length


def _to_symbol(token: Token) -> str:
    word = token.word
    return _SYMBOLS.get(token.kind) or _SYNONYMS.get(word) or (word if word.isascii() else "w")


def _fold_comparison(code: Sequence[Token], index: int) -> tuple[str, int] | None:
    """Reduces a condition that compares two literals, or a name with itself, to skeleton symbols.

    Returns the symbols and the number of tokens consumed, or None if no such condition starts at `index`.
    """
    if index + 2 >= len(code) or (compare := _COMPARE.get(code[index + 1].word)) is None:
        return None
    left, sign, right = code[index : index + 3]
    if (index and code[index - 1].word not in _BEFORE_CONDITION) or _word_at(code, index + 3) in _GOES_ON:
        return None
    if left.name and left.name == right.name:
        if (
            left.kind is Kind.QUOTED and _classify_comparison(left, sign, right) == "PROBE"
        ):  # a string, to other databases
            return "PROBE", 3
        return "SAME" if compare(0, 0) else "OTHER", 3
    if not (_is_literal(left) and _is_literal(right)):
        return None
    verdict = _classify_comparison(left, sign, right)
    filler = verdict in ("TRUE", "FALSE") and (left.text, right.text) != ("0", "0")
    return "S = S" if not filler and _is_dashboard_variable(code, index) else verdict, 3


def _classify_comparison(left: Token, sign: Token, right: Token) -> str:
    first, second, compare = _unquote(left), _unquote(right), _COMPARE[sign.word]
    numbers = first.isdecimal() and second.isdecimal()
    holds = compare((len(first), first), (len(second), second)) if numbers else compare(first, second)
    holds = holds or (sign.word.endswith("like") and second == "%")
    if left.kind is right.kind is Kind.NUMBER and {first, second} <= _IDIOMS:
        return "TRUE" if holds else "FALSE"
    if left.kind is Kind.NUMBER:
        scanner = min(len(first), len(second)) >= _PROBE_DIGITS
    else:
        scanner = len(first.rstrip("%")) == len(second.rstrip("%"))
    meaningful = _MEANINGFUL.fullmatch(first) and _MEANINGFUL.fullmatch(second)
    if scanner and not meaningful and (left.end == sign.start or sign.kind is Kind.WORD):
        return "PROBE"
    return "SAME" if holds else "OTHER"


def _is_dashboard_variable(code: Sequence[Token], index: int) -> bool:
    """Returns whether a comparison looks like a dashboard's variable substitution.

    Examples are (region = '$region' OR '$region' = 'All') and CASE WHEN '$unit' = 'day'.
    """
    if code[index].kind is Kind.STRING and code[index - 1].word == "when":
        return True
    left, right = _unquote(code[index]), _unquote(code[index + 2])
    if left.lower() in _EVERYTHING or right.lower() in _EVERYTHING or {left.lower(), right.lower()} <= _SWITCHES:
        return True
    before = code[max(0, index - _NEAR_TOKENS) : index]
    repeated = any(_is_literal(token) and _unquote(token).strip("%") == left for token in before)
    bracketed = _word_at(code, index + 3) == ")" and any(token.word == "(" for token in before)
    return repeated and bracketed and code[index - 1].word == "or"


def _fold_encoded(code: Sequence[Token], index: int) -> tuple[str, int] | None:
    """Reduces encoded text, such as 0x616263 or char(97, 98, 99), to skeleton symbols.

    Returns the symbols and the number of tokens consumed, or None if no encoded text starts at `index`.
    """
    token = code[index]
    if token.text == "0" and index + 1 < len(code) and code[index + 1].start == token.end:
        digits = code[index + 1].text
        return ("HEX" if _HEX_TEXT.fullmatch(digits) else "N", 2) if _HEX.fullmatch(digits) else None
    if token.word not in ("char", "chr", "nchar") or _word_at(code, index + 1) != "(":
        return None
    for count, position in enumerate(range(index + 2, len(code) - 1, 2), 1):
        if code[position].text not in _LETTER_CODES:
            break
        if code[position + 1].word == ")":
            return " , ".join(["CHAR"] * count), 2 * count + 2
    return None


def _is_literal(token: Token) -> bool:
    return token.kind is Kind.STRING or token.kind is Kind.NUMBER


def _unquote(token: Token) -> str:
    if token.kind is Kind.NUMBER:
        return token.text
    return token.text[1 : -1 if token.closed else None]


def _word_at(code: Sequence[Token], index: int) -> str:
    return code[index].word if index < len(code) else ""
