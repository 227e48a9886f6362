"""Finds the loops of an SQL statement whose number of rows the statement itself does not bound.

A query plan does not show whether a LIMIT ends a loop, nor how many rows a loop rejects, so this reads the bytecode.
A temporary B-tree or an automatic index is filled by such a loop, unless its input is bounded.

Source: https://sqlite.org/opcode.html
"""

import enum
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

import apsw
import apsw.ext

_OPENS = frozenset({"OpenRead", "OpenWrite", "ReopenIdx"})
_CONDITIONS = frozenset({"Eq", "Ne", "Lt", "Le", "Gt", "Ge", "If", "IfNot", "IsNull", "NotNull", "Found", "NotFound"})
_STEP = re.compile(r"(?:SCAN|SEARCH) (?:\w+\.)?(\w+)(.*)")


class Cost(enum.Enum):
    READS = "reads a whole range"
    SORTS = "sorts a whole range"
    SKIPS = "has a limit, which does not count the rows that it rejects"


@dataclass(frozen=True)
class Loop:
    table: str
    fixed_columns: frozenset[str]
    """The leading columns of the index that have one value in the whole range."""
    cost: Cost


class _Instruction(NamedTuple):
    address: int
    opcode: str
    p1: int
    p2: int


def find_unbounded_loops(connection: apsw.Connection, sql: str, *, first_row_only: bool = False) -> Iterator[Loop]:
    """Raises apsw.Error if the statement is not valid in the database."""
    sql = re.sub(r"x'[89a-f]\w'", "x'7f'", sql)  # the listing shows a blob as text, which must be UTF-8
    sql = sql.replace("LIMIT -1 OFFSET ?", "")  # this is no limit
    bindings = (None,) * apsw.ext.query_info(connection, sql).bindings_count
    programs: list[list[_Instruction]] = []
    for row in connection.execute(f"EXPLAIN {sql}", bindings):
        if row[0] == 0:  # each trigger has a program of its own
            programs.append([])
        programs[-1].append(_Instruction(*row[:4]))
    plan = [row[3] for row in connection.execute(f"EXPLAIN QUERY PLAN {sql}", bindings)]
    for program in programs:
        yield from _find_loops(connection, sql, plan, program, first_row_only=first_row_only)


def _find_loops(
    connection: apsw.Connection, sql: str, plan: list[str], program: list[_Instruction], *, first_row_only: bool
) -> Iterator[Loop]:
    roots = dict(connection.execute("SELECT rootpage, tbl_name FROM sqlite_schema"))
    tables = {step.p1: roots[step.p2] for step in program if step.opcode in _OPENS and step.p2 in roots}
    is_sorted = any("TEMP B-TREE" in line or "AUTOMATIC" in line for line in plan)
    for step in program:
        if step.opcode in {"Count", "Clear"} and (table := (tables if step.opcode == "Count" else roots).get(step.p1)):
            yield Loop(table, frozenset(), Cost.READS)
        elif step.opcode in {"Next", "Prev"} and (table := tables.get(step.p1)):
            body, fixed_columns = program[step.p2 : step.address], _find_fixed_columns(plan, sql, table)
            if not _ends_early(program, body, step.address, first_row_only=first_row_only):
                yield Loop(table, fixed_columns, Cost.SORTS if is_sorted else Cost.READS)
            elif _count_filters(body, step.address, tables) > _count_repeated_checks(connection, plan, sql, table):
                yield Loop(table, fixed_columns, Cost.SKIPS)


def _count_filters(body: list[_Instruction], end: int, tables: dict[int, str]) -> int:
    """Counts the conditions that reject a row. Looking up an index entry's row in its table rejects none."""
    jumps = [step for step in body if step.opcode in _CONDITIONS and step.p2 == end]
    return len([step for step in jumps if step.opcode != "NotFound" or step.p1 not in tables])


def _count_repeated_checks(connection: apsw.Connection, plan: list[str], sql: str, table: str) -> int:
    """Counts the comparisons of row values that the index has applied, but which SQLite repeats for each row.

    A strict comparison counts only if it extends to the end of the primary key, because SQLite steps over equal rows.
    """
    steps, text = " ".join(_list_steps(plan, sql, table)), re.sub(r"\s|\b\w\.", "", sql)
    count = 0
    last = connection.execute("SELECT name FROM pragma_table_info(?) ORDER BY pk DESC LIMIT 1", (table,)).get
    for columns, operator in re.findall(r"(\([\w,]+\))([<>])", steps):
        count += f"{columns}{operator}=" in text or (columns + operator in text and columns.endswith(f",{last})"))
    return count


def _ends_early(program: list[_Instruction], body: list[_Instruction], end: int, *, first_row_only: bool) -> bool:
    """Returns whether the loop stops after some number of results."""
    opcodes = {step.opcode for step in body}
    if first_row_only and "ResultRow" in opcodes:
        return True
    if body and body[-1].opcode == "Goto" and body[-1].p2 > end:  # min(), max() and EXISTS need only one row
        return True
    if "Yield" in opcodes and any(step.opcode == "Permutation" for step in program):  # it feeds a merge, on demand
        return any(step.opcode == "DecrJumpZero" for step in program)
    return any(step.opcode == "DecrJumpZero" and step.p2 > end for step in body)


def _find_fixed_columns(plan: list[str], sql: str, table: str) -> frozenset[str]:
    """Returns the columns that every step of the plan over the table looks up by equality."""
    columns = [frozenset(re.findall(r"(\w+)=\?", step)) for step in _list_steps(plan, sql, table)]
    return frozenset.intersection(*columns) if columns else frozenset()


def _list_steps(plan: list[str], sql: str, table: str) -> list[str]:
    """Returns how the plan reads the table, under its name or an alias."""
    names = {table, *re.findall(rf"\b{table} (?:AS )?([a-z]+)\b", sql)}
    return [match[2] for line in plan if (match := _STEP.match(line)) and match[1] in names]
