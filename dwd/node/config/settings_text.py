"""Sets and renames keys in the text of a settings file. Comments, order and the rest stay as people wrote them."""

import json
import re
from codecs import BOM_UTF8
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.toml_text import parse_toml
from dwd.base.user_files import decode
from dwd.runtime.os_files import OsFiles
from dwd.runtime.private_files import rewrite

OCCURRENCES_MAX = 1_000
_PROBE = "dwd_renaming_probe"
_HEADER = re.compile(r"\s*(\[\[?)\s*(\w+)\s*\]")
_ASSIGNMENT = re.compile(r"\s*([\w.]+)\s*=")


def list_toml_values(text: str) -> dict[str, object]:
    """Returns the values by names like "s3.region" or "device[0].path". Raises InvalidArgument for invalid TOML."""
    values: dict[str, object] = {}
    for section, content in _parse(text).items():
        rows = enumerate(content) if isinstance(content, list) else ()
        for table, row in {f"{section}[{index}]": row for index, row in rows}.items() or [(section, content)]:
            values |= {f"{table}.{key}": row[key] for key in row} if isinstance(row, dict) else {table: row}
    return values


def list_commented_keys(text: str, comment: str) -> list[str]:
    """Returns the names of the values that `set_toml_values` has written with this comment."""
    return [name for _, name, line in _scan(text) if name and line.endswith(f"# {comment}")]


def set_toml_values(text: str, values: Mapping[str, str], *, comment: str = "") -> str:
    """Returns the text with these values, named as by `list_toml_values`. An empty value removes its key.

    Raises InvalidArgument if the text is not valid TOML, or has a form that cannot be edited line by line.
    """
    for name, value in values.items():
        expected = {**list_toml_values(text), name: value}
        if not value:
            del expected[name]
        assignment = f"= {json.dumps(value, ensure_ascii=False)}{comment and f'  # {comment}'}" if value else ""
        text = _set_line(text, name, assignment)
        try:
            is_set = list_toml_values(text) == expected
        except InvalidArgument:
            is_set = False
        if not is_set:
            message = f"cannot set {name} in dwd.toml because of how the file is written"
            raise InvalidArgument("config.not_set", message, hint="write each key on one line, below its [section]")
    return text


def rename_keys_in_file(path: Path, names: Iterable[tuple[str, str]]) -> None:
    """Rewrites the file, and keeps its owner and mode. Raises StorageFailed, and the errors of `rename_toml_keys`."""
    content = OsFiles().read(path)
    text = rename_toml_keys(decode(content), names)
    rewrite(path, text.encode("utf-8-sig" if content.startswith(BOM_UTF8) else "utf-8"))


def rename_toml_keys(text: str, names: Iterable[tuple[str, str]]) -> str:
    """Returns the text with the first name of each pair replaced by the second.

    Raises InvalidArgument if the text is not valid TOML, or if a name cannot be replaced. Raises Conflict if the text
    has both names of a pair.
    """
    for former, new in names:
        text = _rename(text, former, new)
    return text


def find_parent_table(tree: dict[str, Any], path: str) -> tuple[dict[str, Any], str]:
    """Returns the table that would contain the dotted `path`, and the last component of `path`."""
    section, _, name = path.rpartition(".")
    holder = tree.get(section) if section else tree
    return holder if isinstance(holder, dict) else {}, name


def _scan(text: str) -> Iterator[tuple[str, str, str]]:
    """Yields each line's table, the name of the value that it sets, if any, and the line."""
    table, rows = "", 0
    for line in text.removesuffix("\n").split("\n"):
        if header := _HEADER.match(line):
            table = header[2]
            if header[1] == "[[":
                table, rows = f"{table}[{rows}]", rows + 1
        key = _ASSIGNMENT.match(line)
        yield table, f"{table}.{key[1]}".removeprefix(".") if key else "", line


def _set_line(text: str, name: str, assignment: str) -> str:
    tables, names, lines = map(list, zip(*_scan(text), strict=True))
    table, _, key = name.rpartition(".")
    if name in names:
        index = names.index(name)
        lines[index : index + 1] = [f"{key if tables[index] else name} {assignment}"] if assignment else []
    elif assignment and table in tables:
        last = max((index for index, other in enumerate(names) if other and tables[index] == table), default=None)
        index = tables.index(table) if last is None or lines[last].rstrip().endswith("[") else last
        lines.insert(index + 1, f"{key} {assignment}")
    elif assignment:
        section, is_row, _ = table.partition("[")
        lines += ["", f"[[{section}]]" if is_row else f"[{section}]", f"{key} {assignment}"]
    return "\n".join(lines) + "\n"


def _rename(text: str, former: str, new: str) -> str:
    expected = _parse(text)
    holder, word = find_parent_table(expected, former)
    if word not in holder:
        return text
    new_word = new.rpartition(".")[2]
    if new_word in holder:
        raise Conflict("config.both_names", f"the file has both {former} and {new}", hint="keep one of them")
    holder[new_word] = holder.pop(word)
    # TOML has many ways to write a key. The parser says which occurrences of the word are this one.
    matches = list(re.finditer(rf"(?<![\w-]){re.escape(word)}(?![\w-])", text))[:OCCURRENCES_MAX]
    for match in reversed([match for match in matches if _is_key(text, match, former)]):
        text = text[: match.start()] + new_word + text[match.end() :]
    if _parse(text) != expected:
        raise InvalidArgument(
            "config.not_renamed",
            f"cannot rename {former} automatically because of how it is written",
            hint=f"rename it to {new} manually",
        )
    return text


def _is_key(text: str, match: re.Match[str], path: str) -> bool:
    try:
        return _PROBE in find_parent_table(_parse(text[: match.start()] + _PROBE + text[match.end() :]), path)[0]
    except InvalidArgument:
        return False


def _parse(text: str) -> dict[str, Any]:
    try:
        return parse_toml(text)
    except ValueError as error:
        raise InvalidArgument(
            "config.invalid", f"the file is not valid TOML: {error}", hint="run `dwd check-config`"
        ) from error
