"""Checks that a SQL statement is allowed, and finds the tables and files that it reads.

sqlglot checks the statement type. DuckDB's parser then lists the tables, functions and parameters that the statement
uses. DuckDB runs the caller's own text with a few edits. SQL is never generated from a syntax tree.

Hazard: before parsing, DuckDB replaces Unicode spaces outside string literals with plain spaces. That step does not
recognize block comments or escapes. It mistakes the apostrophe in /* it's */ for the start of a string. From there on
it confuses code with strings, and can alter string values. `normalize_whitespace` prevents this.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import pairwise

from dwd.features.sql.core.catalogue import Catalogue, Table, View
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import PARAMETERS_MAX, Mode, Statement, Value
from dwd.features.sql.guard.checked import Checked, Node, Vocabulary
from dwd.features.sql.guard.edits import Edit, apply_edits, original_index
from dwd.features.sql.guard.kinds import TABLE_NAMES, extract_single_query
from dwd.features.sql.guard.names import SCHEMA, Names, Path
from dwd.features.sql.guard.reads import READS_MAX, build_view_edit, extract_url_reads, parse_read_call
from dwd.features.sql.guard.tokens import UNICODE_SPACES, Kind, Token, fold_case
from dwd.features.sql.guard.tree import parse

_PLAIN = Vocabulary()
_SPACE = re.compile(f"[{UNICODE_SPACES}]")


def check(statement: Statement, catalogue: Catalogue, vocabulary: Vocabulary = _PLAIN) -> Checked:
    """Validates a statement and returns its executable form.

    Raises a DwError with a SQLSTATE, a hint and, if known, a position.
    """
    query = extract_single_query(statement.text)
    edits = sorted(
        [*query.edits, *number_parameters(query.tokens), *normalize_whitespace(statement.text, query.tokens)]
    )
    text = apply_edits(statement.text, edits)

    def to_position(offset: int) -> int:
        return original_index(text, edits, offset) + 1

    tree = parse(text, to_position)
    names = Names(tree, catalogue, vocabulary, to_position)
    parameters = () if query.lists_tables else _normalize_parameters(names.parameters)
    values = bind_parameters(parameters, statement)
    if query.lists_tables:
        values[TABLE_NAMES] = tuple(sorted(source.name for source in catalogue.sources))
    # DuckDB's tree holds some parts of a text twice, such as the operand of CASE.
    distinct = {call.get("query_location", 0): call for call in names.reads}
    if len(distinct) + len(names.urls) > READS_MAX:
        hint = "pass a list of patterns to one call"
        raise Failure.TOO_COMPLEX.error(f"the query calls read() more than {READS_MAX} times", hint=hint)
    calls = {to_position(offset): call for offset, call in distinct.items()}
    reads = {
        position: parse_read_call(calls[position], f"read#{number}", values, position)
        for number, position in enumerate(sorted(calls), 1)
    }
    cuts = [build_view_edit(calls[position], read, query.tokens) for position, read in reads.items()]
    for read, cut in extract_url_reads(names.urls, query.tokens, to_position):
        reads[read.position] = read
        cuts.append(cut)
    cuts += _replace_schemas(query.tokens, names.qualified)
    checked = Checked(
        text=text,
        values=values,
        parameters=parameters,
        explain=query.explain,
        tree=tree,
        tables=tuple(source for source in names.sources.values() if isinstance(source, Table)),
        views=tuple(source for source in names.sources.values() if isinstance(source, View)),
        reads=tuple(reads.values()),
        relations=frozenset(names.relations),
        edits=tuple(edits),
    )
    if not cuts and not names.urls:
        return checked
    remaining = [edit for edit in edits if not any(cut.start <= edit.start < cut.end for cut in cuts)]
    final = tuple(sorted([*remaining, *cuts]))
    return _recheck(replace(checked, text=apply_edits(statement.text, final), edits=final), vocabulary)


def normalize_whitespace(text: str, found: Sequence[Token]) -> Iterator[Edit]:
    """Yields edits that leave only plain white space between tokens.

    Raises a DwError if DuckDB would still alter a Unicode space inside a string or name.
    """
    if not _SPACE.search(text):
        return
    misled = False
    for token in found:
        if misled and _SPACE.search(token.text):
            message = "this string or name contains a Unicode space that the engine would alter"
            raise Failure.NOT_SUPPORTED.error(message, hint="send the string as a parameter", position=token.start + 1)
        misled = misled or _confuses_preparser(token)
    for before, after in pairwise(found):
        gap = text[before.end : after.start]
        if gap.strip(" \t\r\n"):
            yield Edit(before.end, after.start, "\n" if "\n" in gap else " ")


def number_parameters(found: Sequence[Token]) -> Iterator[Edit]:
    """Yields edits that number each `?` parameter, so that removing one does not renumber the others."""
    first, count = "", 0
    for token in found:
        if token.kind is not Kind.PARAMETER:
            continue
        style = "?" if token.text == "?" else "$1" if _is_number(token.text[1:]) else "$name"
        first = first or style
        if style != first:
            message = f"the query mixes the parameter styles {first} and {style}"
            raise Failure.MIXED_PARAMETERS.error(message, position=token.start + 1)
        if style == "?":
            count += 1
            yield Edit(token.start, token.end, f" ${count} ")


def order_parameters(written: Iterable[str]) -> tuple[str, ...]:
    """Returns the parameter names without duplicates, ignoring case.

    If all names are numbers, they are sorted numerically. Otherwise each keeps the spelling and position of its first
    use.
    """
    names: dict[str, str] = {}
    for name in written:
        names.setdefault(fold_case(name), name)
    if len(names) > PARAMETERS_MAX:
        hint = "send a list as one parameter: WHERE key IN $keys"
        raise Failure.TOO_LONG.error(f"the query has more than {PARAMETERS_MAX} parameters", hint=hint)
    return tuple(sorted(names, key=int) if all(map(_is_number, names)) else names.values())


def bind_parameters(names: Sequence[str], statement: Statement) -> dict[str, Value]:
    """Returns each parameter's value. Names are case-insensitive. Raises a DwError if a value is missing or unused."""
    spelling = {fold_case(name): name for name in names}
    values: dict[str, Value] = {}
    for given, value in statement.parameters.items():
        name = spelling.get(fold_case(given))
        if name is None or name in values:
            raise Failure.SURPLUS_PARAMETER.error(f"the query has no parameter named {given[:80]!r}")
        values[name] = value
    missing = [name for name in names if name not in values]
    if missing and statement.mode is not Mode.DESCRIBE:
        raise Failure.MISSING_PARAMETER.error(f"parameter ${missing[0]:.80} has no value")
    return {name: values.get(name) for name in names}


def _normalize_parameters(uses: Sequence[Node]) -> tuple[str, ...]:
    """Gives each parameter a single spelling throughout the tree, and returns the names."""
    names = order_parameters(use["identifier"] for use in sorted(uses, key=lambda use: use.get("query_location", 0)))
    spelling = {fold_case(name): name for name in names}
    for use in uses:
        use["identifier"] = spelling[fold_case(use["identifier"])]
    return names


def _replace_schemas(query_tokens: Sequence[Token], paths: Collection[Path]) -> Iterator[Edit]:
    """Yields edits that replace another dialect's schema name with DuckDB's.

    The schema cannot simply be removed, because an unqualified table name could match a WITH query.
    """
    lengths = {2 * len(path) - 1 for path in paths}
    for index, token in enumerate(query_tokens):
        for length in lengths if token.name and query_tokens[index - 1].word != "." else ():
            run = query_tokens[index : index + length]
            if tuple(part.name for part in run[::2]) in paths and all(dot.word == "." for dot in run[1::2]):
                yield Edit(token.start, run[-3].end, f" {SCHEMA}")
                break


def _recheck(checked: Checked, vocabulary: Vocabulary) -> Checked:
    """Checks the edited text again to catch faulty edits. Drops the values of parameters that the edits removed."""
    stand_ins = tuple(View(name=read.name, pattern="", format="") for read in checked.reads)
    catalogue = Catalogue(tables=checked.tables, views=(*checked.views, *stand_ins))
    names = Names(parse(checked.text, checked.position), catalogue, vocabulary, checked.position)
    if names.reads or names.urls or names.qualified or not all(read.name in names.sources for read in checked.reads):
        hint = "use plain names for tables and WITH queries"
        raise Failure.NOT_SUPPORTED.error("the query refers to its tables in an unsupported way", hint=hint)
    needed = {fold_case(use["identifier"]) for use in names.parameters}
    return replace(checked, values={name: value for name, value in checked.values.items() if fold_case(name) in needed})


def _confuses_preparser(token: Token) -> bool:
    if token.kind is Kind.STRING:
        return token.text[0] in "eE" and "\\'" in token.text
    return token.text[0] == "`" or (token.kind is Kind.WORD and "$" in token.text)


def _is_number(name: str) -> bool:
    return name.isascii() and name.isdigit() and len(name) < 20
