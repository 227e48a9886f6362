"""Decides whether a statement may run, and says what it reads.

sqlglot refuses by kind. DuckDB's parser then says which tables, functions and parameters the text names. What runs is
the caller's own text with a few edits; the guard prints no text from a tree (ADR 0127).
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from dwd.features.sql.core.catalogue import Catalogue, Table, View
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import Statement
from dwd.features.sql.guard.checked import Checked, Node, Vocabulary
from dwd.features.sql.guard.edits import Edit, edited, origin
from dwd.features.sql.guard.kinds import TABLE_NAMES, one_query
from dwd.features.sql.guard.names import SCHEMA, Names, Path
from dwd.features.sql.guard.parameters import numbering, ordered, values_of
from dwd.features.sql.guard.reads import READS_MAX, read_of, replacement, url_reads
from dwd.features.sql.guard.spaces import plain_gaps
from dwd.features.sql.guard.tokens import Token, fold
from dwd.features.sql.guard.tree import parse

_PLAIN = Vocabulary()


def check(statement: Statement, catalogue: Catalogue, vocabulary: Vocabulary = _PLAIN) -> Checked:
    """Returns the statement as it may run. Raises a DwError with a SQLSTATE, a hint and, where known, a position."""
    query = one_query(statement.text)
    edits = sorted([*query.edits, *numbering(query.tokens), *plain_gaps(statement.text, query.tokens)])
    text = edited(statement.text, edits)

    def at(offset: int) -> int:
        return origin(text, edits, offset) + 1

    tree = parse(text, at)
    names = Names(tree, catalogue, vocabulary, at)
    parameters = () if query.lists_tables else _spell_alike(names.parameters)
    values = values_of(parameters, statement)
    if query.lists_tables:
        values[TABLE_NAMES] = tuple(sorted(source.name for source in catalogue.sources))
    # DuckDB's tree holds some parts of a text twice, such as the operand of CASE.
    distinct = {call.get("query_location", 0): call for call in names.reads}
    if len(distinct) + len(names.urls) > READS_MAX:
        hint = "one call takes a list of patterns"
        raise Failure.TOO_COMPLEX.error(f"the query calls read() more than {READS_MAX} times", hint=hint)
    calls = {at(offset): call for offset, call in distinct.items()}
    reads = {
        position: read_of(calls[position], f"read#{number}", values, position)
        for number, position in enumerate(sorted(calls), 1)
    }
    cuts = [replacement(calls[position], read, query.tokens) for position, read in reads.items()]
    for read, cut in url_reads(names.urls, query.tokens, at):
        reads[read.position] = read
        cuts.append(cut)
    cuts += _requalifying(query.tokens, names.qualified)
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
    kept = [edit for edit in edits if not any(cut.start <= edit.start < cut.end for cut in cuts)]
    final = tuple(sorted([*kept, *cuts]))
    return _confirmed(replace(checked, text=edited(statement.text, final), edits=final), vocabulary)


def _spell_alike(uses: Sequence[Node]) -> tuple[str, ...]:
    """Returns the names of the parameters, and writes each into the tree in that one spelling."""
    names = ordered(use["identifier"] for use in sorted(uses, key=lambda use: use.get("query_location", 0)))
    spelling = {fold(name): name for name in names}
    for use in uses:
        use["identifier"] = spelling[fold(use["identifier"])]
    return names


def _requalifying(found: Sequence[Token], paths: Collection[Path]) -> Iterator[Edit]:
    """Puts DuckDB's schema in the place of a dialect's. Without any, a WITH query of the same name would be meant."""
    lengths = {2 * len(path) - 1 for path in paths}
    for index, token in enumerate(found):
        for length in lengths if token.name and found[index - 1].word != "." else ():
            run = found[index : index + length]
            if tuple(part.name for part in run[::2]) in paths and all(dot.word == "." for dot in run[1::2]):
                yield Edit(token.start, run[-3].end, f" {SCHEMA}")
                break


def _confirmed(checked: Checked, vocabulary: Vocabulary) -> Checked:
    """Checks the edited text again, so that no mistake in an edit goes unseen. Drops values that it no longer needs."""
    stand_ins = tuple(View(name=read.name, pattern="", format="") for read in checked.reads)
    catalogue = Catalogue(tables=checked.tables, views=(*checked.views, *stand_ins))
    names = Names(parse(checked.text, checked.position), catalogue, vocabulary, checked.position)
    if names.reads or names.urls or names.qualified or not all(read.name in names.sources for read in checked.reads):
        hint = "give the tables and WITH queries plain names"
        raise Failure.NOT_SUPPORTED.error("the query names its tables in a way that is not supported", hint=hint)
    needed = {fold(use["identifier"]) for use in names.parameters}
    return replace(checked, values={name: value for name, value in checked.values.items() if fold(name) in needed})
