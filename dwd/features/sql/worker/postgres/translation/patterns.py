"""Translates LIKE, SIMILAR TO and regular expressions, which DuckDB matches with RE2."""

import re
from collections.abc import Iterable
from itertools import accumulate, islice, product
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import function_name, walk_nodes
from dwd.features.sql.worker.postgres.translation.context import Context, Rules, unsupported_error
from dwd.features.sql.worker.syntax.expressions import call, constant, evaluate_once, fill

_PIECE = re.compile(r"\\.|\[\^?+\]?+(?>\[:\w+:\]|\\.|[^\]])*+\]?|\(\?:?|.", re.DOTALL)
_QUANTIFIER = re.compile(r"([*+?]|\{\d++,\d*+\})(\??)|\{\d++\}\??|" + _PIECE.pattern, re.DOTALL)
"""Matches any token of a pattern. For a quantifier, group 1 is the quantifier and group 2 its non-greedy mark."""
_IN_BRACKETS = re.compile(r"\\.|\[:\w+:\]", re.DOTALL)
_MODES = re.compile(r"\A(?:\(\?\w+\))+")
_WORDS = re.compile(r"(?:^|(?<=\()|(?<=\(\?:))(?<!\\\()\w++(?>\|\w++)++(?=\)|$)")
_CLASSES = {r"\w": r"\pL\p{Nd}_", "[:alpha:]": r"\pL", "[:alnum:]": r"\pL\p{Nd}"}
_CLASSES |= {"[:upper:]": r"\p{Lu}", "[:lower:]": r"\p{Ll}"}
_ESCAPES = {r"\w": r"[\pL\p{Nd}_]", r"\W": r"[^\pL\p{Nd}_]", r"\y": r"\b", r"\Y": r"\B", r"\Z": r"\z"}
_SIMILAR = {"%": ".*", "_": ".", ".": r"\.", "^": r"\^", "$": r"\$", '\\"': ""}
_ONLY_ASCII: LiteralString = r"""CASE WHEN regexp_matches($2, '\\[bB]')
    OR regexp_matches($2, '\\[wWyY]|\[:') AND regexp_matches($1, '[^\PL[:ascii:]]')
    THEN error('the word boundaries or classes of this pattern work only for ASCII; list the letters in brackets')
    ELSE $1 END"""
_PREFERRED: LiteralString = """CASE WHEN $2 <> $3 THEN error('a pattern matches in several lengths at one place; '
    || 'write longer alternatives first, and do not mix greedy and non-greedy quantifiers') ELSE $1 END"""
_ONLY_SEQUENCE: LiteralString = r"""CASE
    WHEN regexp_matches(regexp_replace($1, '\\.', '_', 'g'), '\||\)[*+?{]|[*+?}]\?')
    THEN error('a computed pattern cannot extract by alternatives, quantified groups or non-greedy quantifiers; '
        || 'pass it as a constant or a parameter') ELSE $1 END"""
_FEW_REPETITIONS: LiteralString = """CASE WHEN regexp_matches($1, $2, $3)
    THEN error('a group of a pattern repeats too often; repeat a class such as [a-z.], or end the pattern with $')
    ELSE $1 END"""
_NO_EMPTY_MATCH: LiteralString = """CASE WHEN list_contains($2, '') AND list_max($2) <> ''
    THEN error('a pattern matches both text and the empty string; write + in the place of *') ELSE $1 END"""
_CHARACTER = re.compile(r"\[.*\]|\\[dsDSnrt\W]|[^$^]", re.DOTALL)
_COUNTS = {"*": "0,", "+": "1,", "?": "0,1"}
SEQUENCES_MAX = 100
REPETITIONS_MAX = 9


def _translate_like(context: Context, subject: Node, pattern: Node) -> Node | None:
    """Translates LIKE so that a backslash is the escape character, as in PostgreSQL.

    If the pattern cannot contain a backslash, it returns None, which keeps DuckDB's faster operator.
    """
    name, text = function_name(context.node), context.constant_text(pattern)
    if not any(_may_produce_backslash(context, part) for part in walk_nodes(pattern)):
        return None
    test = call("ilike_escape" if "*" in name else "like_escape", subject, pattern, constant("\\"))
    if name == "~~" and (start := re.match(r"(?s)(?>\\.|[^\\%_])++", text or "")):
        prefix = context.make_string(re.sub(r"(?s)\\(.)", r"\1", start[0]), pattern)
        return fill("prefix($1, $3) AND like_escape($1, $2, '\\')", subject, pattern, prefix)
    return fill("NOT $1", test) if "!" in name else test


def _may_produce_backslash(context: Context, node: Node) -> bool:
    if node.get("class") == "COLUMN_REF":
        return node["column_names"][0].lower() not in {"current_date", "current_timestamp"}
    return node.get("class") == "SUBQUERY" or function_name(node) == "chr" or "\\" in str(context.value(node))


def _translate_similar(context: Context, subject: Node, pattern: Node) -> Node | None:
    if context.first_word(context.node) == "regexp_full_match":
        return None
    text = context.required_text(pattern, "pattern of SIMILAR TO")
    regular = text and _PIECE.sub(lambda piece: _SIMILAR.get(piece[0], piece[0]), text)
    return call("regexp_full_match", *_convert_operands(context, subject, context.make_string(regular, pattern))[:2])


def _convert_operands(
    context: Context, subject: Node, pattern: Node, flags: Node | None = None
) -> tuple[Node, Node, Node]:
    """Converts a PostgreSQL regex call's subject, pattern and flags to arguments for DuckDB's regex functions."""
    letters = (context.required_text(flags, "string of flags") or "") if flags else ""
    options = context.make_string(re.sub("[nmpw]", "", letters).replace("q", "l"), flags or {})
    if re.search("[ql]", letters) or context.is_null(pattern):
        return subject, pattern, options
    by_line = bool(re.search("[nmp]", letters))
    mode = ("" if by_line else "(?s)") + ("(?m)" if re.search("[nmw]", letters) else "")
    if (text := context.constant_text(pattern)) is None:
        return fill(_ONLY_ASCII, subject, pattern), fill("$1 || $2", constant(mode), pattern), options
    # PostgreSQL takes the longest alternative, and RE2 the first.
    pieces = _PIECE.findall(_WORDS.sub(lambda part: "|".join(sorted(part[0].split("|"), key=len, reverse=True)), text))
    if {r"\b", r"\B"} & set(pieces):
        raise unsupported_error(r"\b or \B in a regular expression", r"PostgreSQL writes word boundaries as \y and \Y")
    if any(part in {r"\y", r"\Y"} or (part.startswith("[^") and r"\W" in part) for part in pieces):
        subject = fill(_ONLY_ASCII, subject, constant(r"\y"))
    return (
        subject,
        context.make_string(mode + "".join(_convert_piece(part, by_line=by_line) for part in pieces), pattern),
        options,
    )


def _prepare_extract(
    context: Context, subject: Node, written: Node, flags: Node | None = None
) -> tuple[Node, Node, Node]:
    """Returns the subject, pattern and options for a function whose result depends on where a match ends.

    PostgreSQL takes the longest match, or the shortest if the first quantifier is non-greedy. RE2 takes the first match
    that it finds, which may be a different one.

    To detect that, `_expand_pattern_variants` splits the pattern into simple variants, on each of which both engines
    agree. The returned subject is an expression that tries all variants. It fails the query if a variant finds a match
    that PostgreSQL would prefer to RE2's.
    """
    subject, pattern, flags = _convert_operands(context, subject, written, flags)
    text, letters = context.constant_text(pattern) or "", (context.constant_text(flags) or "").replace("g", "")
    if "l" in letters or context.is_null(written):
        return subject, pattern, flags
    if not text:
        return subject, fill(_ONLY_SEQUENCE, pattern), flags
    body = _MODES.sub("", text)
    modes = text.removesuffix(body)
    if _WORDS.fullmatch(body) or ("m" not in modes and _ends_with_anchor(body)):
        return subject, pattern, flags
    mark = "?" if _prefers_shortest(context.constant_text(written) or "") else ""
    for last in [item for item in _QUANTIFIER.finditer(body) if item[1]][-1:]:
        if not re.search(r"\||\)\{", body[last.end() :]):  # it decides only where the match ends
            body = body[: last.end(1)] + mark + body[last.end() :]
    pattern, options = context.make_string(modes + body, pattern), context.make_string(letters, flags)
    sequences, too_long = _expand_pattern_variants(body, mark)
    if too_long:
        subject = fill(_FEW_REPETITIONS, subject, context.make_string(modes + "|".join(too_long), pattern), options)
    if not sequences[1:] and all(item[2] == mark for item in _QUANTIFIER.finditer(body) if item[1]):
        return subject, pattern, flags
    variants = (context.make_string(f"{modes}{item}|{body}", pattern) for item in sequences)
    matches = [call("regexp_extract_all", subject, item, constant(0), options) for item in (pattern, *variants)]
    # Where two lists first differ, both matches begin at one place. So the greater one is the longer one.
    checked = fill(_PREFERRED, subject, call("least" if mark else "greatest", *matches), matches[0])
    return evaluate_once(checked, [subject]), pattern, flags


def _prepare_capture(context: Context, *given: Node) -> tuple[Node, Node, Node]:
    """Returns the subject, pattern and options for a function that uses capture groups.

    In addition to the checks of `_prepare_extract`, it checks that each group matches the same text as in PostgreSQL.
    """
    subject, pattern, flags = _prepare_extract(context, *given)
    text, letters = context.constant_text(pattern) or "", (context.constant_text(flags) or "").replace("g", "")
    body = _MODES.sub("", text)
    if "(" not in _PIECE.findall(body) or "l" in letters:
        return subject, pattern, flags
    _refuse_skipped_groups(body)
    pieces, starts = ["(?:" if item == "(" else item for item in _PIECE.findall(body)], []
    options, checked = context.make_string(letters, flags), subject
    for end, piece in enumerate(pieces):
        if piece.startswith("("):
            starts.append(end)
        elif piece == ")" and starts and set(pieces[end:]) - {")", "$"}:
            start = starts.pop()
            before, group, after = map("".join, (pieces[:start], pieces[start + 1 : end], pieces[end + 1 :]))
            mark = "?" if _prefers_shortest(group) else ""
            if (sequences := _expand_pattern_variants(group, mark)[0])[1:]:
                texts = (f"{text.removesuffix(body)}{before}({item}|{group}){after}" for item in (group, *sequences))
                variants = (context.make_string(item, pattern) for item in texts)
                matches = [call("regexp_extract_all", subject, item, constant(1), options) for item in variants]
                checked = fill(_PREFERRED, checked, call("least" if mark else "greatest", *matches), matches[0])
    return subject if checked is subject else evaluate_once(checked, [subject]), pattern, flags


def _refuse_skipped_groups(pattern: str) -> None:
    """Rejects an optional group inside a repeated one.

    If the last repetition skips the optional group, PostgreSQL returns NULL but RE2 returns an earlier match.
    """
    groups: list[set[str]] = [set()]
    closed = set[str]()
    for match in _QUANTIFIER.finditer(pattern):
        piece, inner, closed = match[0], closed, set()
        if piece.startswith("("):
            groups.append({"captures"} if piece == "(" else set())
        elif piece == ")" and groups[1:]:
            closed = groups.pop()
            closed |= {"skips"} if {"chooses", "nests"} <= closed else set()
            groups[-1] |= (closed & {"skips"}) | ({"nests"} if closed & {"captures", "nests"} else set())
        elif piece == "|":
            groups[-1].add("chooses")
        elif "skips" in inner and piece[0] in "*+{":
            raise unsupported_error("an optional group inside a repeated group", "write the inner one as (?:...)")
        elif inner & {"captures", "nests"} and piece.startswith(("?", "*", "{0")):
            groups[-1].add("skips")


def _check_empty_matches(context: Context, subject: Node, pattern: Node, flags: Node) -> tuple[Node, Node, Node]:
    """Adds a check for patterns that are used to replace or split at every match.

    The query fails if the pattern finds both empty and non-empty matches. PostgreSQL and RE2 disagree on an empty match
    that follows another match.
    """
    text, letters = context.constant_text(pattern), (context.constant_text(flags) or "").replace("g", "")
    probe = "SELECT NOT regexp_matches('', ?::VARCHAR)"
    if "l" in letters or (text and context.connection.execute(probe, [text]).fetchall()[0][0]):
        return subject, pattern, flags
    matches = call("regexp_extract_all", subject, pattern, constant(0), context.make_string(letters, flags))
    return evaluate_once(fill(_NO_EMPTY_MATCH, subject, matches), [subject]), pattern, flags


def _prefers_shortest(pattern: str) -> bool:
    """Returns whether PostgreSQL prefers the shortest match.

    The first quantifier decides, unless alternatives or a quantified group enclose it.
    """
    groups: list[list[bool]] = [[]]
    atom = 0
    for piece in _QUANTIFIER.finditer(pattern):
        if piece[0].startswith("("):
            groups.append([])
        elif piece[1] or piece[0] == "|":
            groups[-1].insert(atom if piece[1] else 0, bool(piece[2]))
        else:
            inner = groups.pop()[:1] if piece[0] == ")" and groups[1:] else []
            atom = len(groups[-1])
            groups[-1] += inner
    return any(groups[0][:1])


def _ends_with_anchor(pattern: str) -> bool:
    """Returns whether every match reaches the end of the text."""
    pieces = _PIECE.findall(pattern)
    depths = accumulate(piece.startswith("(") - (piece == ")") for piece in pieces)
    return pieces[-1:] == ["$"] and ("|", 0) not in zip(pieces, depths, strict=True)


def _expand_pattern_variants(pattern: str, mark: str) -> tuple[list[str], list[str]]:
    """Expands a pattern into one variant for each choice of alternatives and each repetition count of a group.

    `mark` is appended to quantifiers, and is "?" to make them non-greedy. Returns the variants, and patterns that
    detect text with more repetitions than the variants cover.
    """
    groups: list[list[list[list[str]]]] = [[[]]]  # open groups > alternatives > atoms > expansions
    characters, too_long = set[str](), list[str]()
    for match in _QUANTIFIER.finditer(f"({pattern})"):
        piece, atoms = match[0], groups[-1][-1]
        if piece.startswith("("):
            groups.append([[]])
        elif piece == "|":
            groups[-1].append([])
        elif piece == ")" and groups[1:]:
            alternatives = groups.pop()
            expansions = _collect_variants_or_reject(
                f"(?:{''.join(choice)})" for branch in alternatives for choice in product(*branch)
            )
            widths = set(map(len, alternatives))
            if len(widths) == 1 and all(characters.issuperset(atom) for branch in alternatives for atom in branch):
                expansions = [f"(?:{'|'.join(expansions)})"]  # alternatives of one length do not compete
                characters.update(expansions if widths == {1} else ())
            groups[-1][-1].append(expansions)
        elif atoms and (match[1] or (piece[0] == "{" and piece[1:])):
            quantifier, atom = match[1] or piece.rstrip("?"), atoms.pop()
            is_character = characters.issuperset(atom)
            atoms.append(
                [atom[0] + quantifier + mark] if is_character else _expand_quantifier(atom, quantifier, too_long)
            )
        else:
            atoms.append([piece])
            characters.update([piece] if _CHARACTER.fullmatch(piece) else ())
    return [branch for atom in groups[0][0] for branch in atom], too_long


def _expand_quantifier(group: list[str], quantifier: str, too_long: list[str]) -> list[str]:
    bounds = _COUNTS.get(quantifier, quantifier[1:-1]).split(",")
    least, most = (int(item[:4] or REPETITIONS_MAX) for item in (bounds[0], bounds[-1]))
    counts = range(least, max(least, most) + 1)
    if not bounds[-1]:
        too_long.append(f"(?:{'|'.join(group)}){{{counts.stop}}}")
    if not group[1:]:
        return _collect_variants_or_reject(f"(?:{group[0]}{{{count}}})" for count in counts)
    return _collect_variants_or_reject(
        "".join(item) for count in counts for item in product(group, repeat=min(count, REPETITIONS_MAX))
    )


def _collect_variants_or_reject(sequences: Iterable[str]) -> list[str]:
    if len(taken := list(islice(sequences, SEQUENCES_MAX + 1))) > SEQUENCES_MAX:
        what = f"extracting by more than {SEQUENCES_MAX} combinations of alternatives and repeated groups"
        raise unsupported_error(what, "repeat a class such as [a-z.], end the pattern with $, or use several patterns")
    return taken


def _convert_piece(piece: str, *, by_line: bool) -> str:
    if not piece.startswith("["):
        return _ESCAPES.get(piece, piece)
    if r"\W" in _IN_BRACKETS.findall(piece) and not piece.startswith("[^"):  # RE2 cannot nest a negated class
        rest = _IN_BRACKETS.sub(lambda match: r"\s" if match[0] == r"\W" else match[0], piece)
        return "(?:" + _ESCAPES[r"\W"] + f"|{_convert_piece(rest, by_line=by_line)})"
    if by_line:
        piece = re.sub(r"^\[\^([]-]?)", r"[^\1\\n", piece)
    return _IN_BRACKETS.sub(lambda match: _CLASSES.get(match[0], match[0]), piece)


def _list_group_numbers(context: Context, pattern: Node) -> range:
    """Returns the numbers of the capture groups. If there are none, returns only 0, which is the whole match."""
    count = _PIECE.findall(context.required_text(pattern, "pattern with groups") or "").count("(")
    return range(min(count, 1), count + 1)


def _extract_all(context: Context, *given: Node) -> Node:
    subject, pattern, flags = _prepare_capture(context, *given)
    options = context.make_string((context.constant_text(flags) or "").replace("g", ""), flags)
    groups = (
        call("regexp_extract_all", subject, pattern, constant(n), options)
        for n in _list_group_numbers(context, given[1])
    )
    template: LiteralString = '[["#group"["#at"] FOR "#group" IN $1] FOR "#at" IN generate_series(1, len($1[1]))]'
    return fill(template, call("list_value", *groups))


def _translate_matches(context: Context, *given: Node) -> Node | None:
    """Translates regexp_matches() and the `~` operator, which DuckDB parses into the same node.

    In a condition, regexp_matches() keeps DuckDB's meaning and returns a boolean.
    """
    parent = context.place.parents[-1]["type"] if context.place.parents else context.place.clause
    if parent != "function" and context.first_word(context.node) != "regexp_matches":
        return call("regexp_matches", *_convert_operands(context, *given))
    if parent not in {"select_list", "function", "ARRAY_EXTRACT"}:
        return None
    is_global = any("g" in (context.constant_text(flags) or "") for flags in given[2:])
    return fill("unnest($1)" if is_global else "unnest($1[:1])", _extract_all(context, *given))


def _translate_replace(
    context: Context, subject: Node, pattern: Node, replacement: Node, flags: Node | None = None
) -> Node:
    if text := context.constant_text(replacement):
        escapes = {"&": r"\0", **{digit: f"\\{digit}" for digit in "123456789\\"}}
        text = re.sub(r"(?s)\\(.?)", lambda match: escapes.get(match[1], "\\" + match[0]), text)
        replacement = context.make_string(text, replacement)
    operands = _prepare_capture if text is None or re.search(r"\\[1-9]", text) else _prepare_extract
    subject, pattern, options = operands(context, subject, pattern, *filter(None, [flags]))
    if text != "" and "g" in (context.constant_text(options) or ""):
        subject, pattern, options = _check_empty_matches(context, subject, pattern, options)
    return call("regexp_replace", subject, pattern, replacement, options)


def _translate_substring(context: Context, subject: Node, pattern: Node) -> Node:
    group = _list_group_numbers(context, pattern)[0] if function_name(context.node) == "substring" else 0
    operands = (_prepare_capture if group else _prepare_extract)(context, subject, pattern)
    return fill("regexp_extract_all($1, $2, $4, $3)[1]", *operands, constant(group))


def _translate_split(context: Context, *given: Node) -> Node:
    parts = call("regexp_split_to_array", *_check_empty_matches(context, *_prepare_extract(context, *given)))
    return call("unnest", parts) if function_name(context.node).endswith("table") else parts


RULES: Rules = {
    "~~ !~~ ~~* !~~*(_, _)": _translate_like,
    "regexp_full_match(_, _)": _translate_similar,
    "regexp_matches(_, _, text?)": _translate_matches,
    "regexp_match(_, _, text?)": lambda context, *given: fill("$1[1]", _extract_all(context, *given)),
    "regexp_like(_, _, text?)": lambda context, *given: call("regexp_matches", *_convert_operands(context, *given)),
    "regexp_count(_, _)": lambda context, *given: fill(
        "len(regexp_extract_all($1, $2))", *_prepare_extract(context, *given)
    ),
    "regexp_replace(_, _, _, text?)": _translate_replace,
    "regexp_substr(_, _)": _translate_substring,
    "substring(_, text)": _translate_substring,
    "regexp_split_to_array regexp_split_to_table(_, _, text?)": _translate_split,
}
