"""Renames sections and keys in the text of a settings file. Comments, order and values stay as people wrote them."""

from __future__ import annotations

import re
from codecs import BOM_UTF8
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.toml_text import parse_toml
from dwd.base.user_files import decode
from dwd.runtime.os_files import OsFiles
from dwd.runtime.private_files import rewrite

OCCURRENCES_MAX = 1_000
_PROBE = "dwd_renaming_probe"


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
