"""Finds the command lines of `dwd` and `dwctl` in a page, and holds them to the commands that exist.

A line in a block of code must parse as a whole. In a sentence, its verb and its options must exist: the rest may be
left out there. Words in capitals, variables of the shell and `…` stand for any value.
"""

import ast
import html
import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import takewhile
from typing import Any

import typer

from dwctl import manual
from dwctl.cmdline import tree
from dwctl.cmdline.dispatch import UsageError
from dwd.base.errors import DwError
from dwd.base.help_pages import HELP, is_runnable, list_subcommands
from tools.commands import roots

_START = re.compile(r"(?:^(?:\w*\$ )?|[|;&] +|\$\(|\b(?:do|until|if|then) |sudo -u dwd |/bin/)(?=dw(?:ctl|d) )")
_END = re.compile(r" +#| +\d?[<>]| +[|&]|;(?: |$)|\)|  ")
_QUOTED = re.compile(r"'[^']*'|\"[^\"]*\"|\$\([^()]*\)")
_SPAN = re.compile(r"`(dw(?:ctl|d)\s[^`]+)`")
_BARE = re.compile(r"dwctl (?!is )[^`\n]*[^.]")
_ANY = re.compile(r"[A-Z][A-Z_]*|.*(\$|…|\.\.\.).*")
_roots = cache(roots)


@dataclass(frozen=True, slots=True, kw_only=True)
class Line:
    number: int
    text: str
    whole: bool


def breaches(page: str) -> Iterator[tuple[int, str]]:
    """Yields what is wrong with the page's command lines, each with the number of its line."""
    for line in lines_in(page):
        if fault := _fault(line):
            yield line.number, f"`{line.text}`: {fault}"


def breaches_in_source(source: str) -> Iterator[tuple[int, str]]:
    """Like `breaches`, for the commands that a module's strings quote or start with."""
    parts: set[ast.AST] = set()
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Expr):
            parts.add(node.value)  # a docstring
            continue
        if isinstance(node, ast.JoinedStr):
            parts.update(node.values)
            text = "".join(str(part.value) if isinstance(part, ast.Constant) else "$_" for part in node.values)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in parts:
            text = node.value
        else:
            continue
        for span in _SPAN.findall(f"`{text}`" if _BARE.fullmatch(text) else text):
            for command in _commands(" ".join(span.split())):
                if fault := _fault(Line(number=node.lineno, text=command, whole=False)):
                    yield node.lineno, f"`{command}`: {fault}"


def breaches_in_template(text: str) -> Iterator[tuple[int, str]]:
    """Like `breaches`, for a page of the console or a runbook."""
    text = re.sub(
        r'\{\{ [\w.]+\("(dwctl [^"]*)"(\)?).*?\}\}', lambda call: f"`{call[1]}{'' if call[2] else '$_'}`", text
    )
    text = re.sub(r"(?m)command: (dwctl .*)", r"`\1`", re.sub(r"\$?\{\{.*?\}\}", "$_", text))
    return breaches(re.sub(r"(?m)^ +", "", html.unescape(re.sub(r"</?code[^>]*>", "`", text))))


def lines_in(page: str) -> Iterator[Line]:
    """In a `console` block, only lines with a prompt are commands: the others are what those print."""
    prose: list[str] = []
    fence: str | None = None
    indented = False
    lines = page.split("\n")
    for number, line in enumerate(lines, 1):
        indented = line.startswith("    ") and (indented or not lines[number - 2].strip())
        if line.lstrip().startswith("```"):
            fence = line.strip(" `") if fence is None else None
        elif fence is None and not indented:
            prose.append(line)
            continue
        elif fence in {None, "", "sh"} or (fence == "console" and re.match(r" *\w*\$ ", line)):
            yield from (Line(number=number, text=text, whole=True) for text in _commands(_continued(lines, number - 1)))
        prose.append("")
    text = "\n".join(prose)
    for span in _SPAN.finditer(text):
        for command in _commands(" ".join(span[1].split())):
            yield Line(number=text.count("\n", 0, span.start()) + 1, text=command, whole=False)


def _continued(lines: Sequence[str], index: int) -> str:
    line = lines[index].strip()
    return line[:-1] + _continued(lines, index + 1) if line.endswith("\\") else line


def _commands(line: str) -> Iterator[str]:
    for start in _START.finditer(line):
        rest = line[start.end() :]
        end = _END.search(_QUOTED.sub(lambda quoted: "_" * len(quoted[0]), rest))
        yield rest[: end.start() if end else None].strip()


def _fault(line: Line) -> str:
    try:
        program, *words = shlex.split(re.sub(r"\$\([^()]*\)", "$_", line.text).replace("\\|", "|"))
    except ValueError as error:
        return str(error).lower()
    if words[:1] != ["help"]:
        return _fault_of(_roots()[program], tree.insert_implied_verb(words), whole=line.whole)
    if words[1:] and words[1] in list_subcommands(_roots()[program]):
        return _fault_of(_roots()[program], words[1:], whole=False)
    try:
        if not _ANY.fullmatch(topic := "-".join(words[1:])) and topic not in {"", "topics"}:
            manual.resolve_topic(topic)
    except DwError as error:
        return error.message
    return ""


def _fault_of(root: Any, words: Sequence[str], *, whole: bool) -> str:
    found = tree.resolve_command(root, words)
    command, rest = found.command, list(found.rest)
    if list_subcommands(command) and rest and not rest[0].startswith("-"):
        if "|" in rest[0]:
            faults = (_fault_of(command, [verb], whole=False) for verb in rest[0].split("|"))
            return next(filter(None, faults), "")
        return "" if _ANY.fullmatch(rest[0]) else f"there is no command {rest[0]}"
    known = {name for one in command.params for name in (*one.opts, *one.secondary_opts)}
    for word in takewhile(lambda word: word != "--", rest):
        if re.match(r"--?[a-z][^$]*(=|$)", word) and word.partition("=")[0] not in {*known, *HELP}:
            return f"there is no option {word}"
    if not whole or {*HELP, "--version"} & {*rest}:
        return ""
    return _parsed(command, rest) if is_runnable(command) else "it has no verb"


def _parsed(command: Any, words: list[str]) -> str:
    vague = any(_ANY.fullmatch(word) for word in words)
    try:
        command.make_context("", words)
    except UsageError as error:
        if not (vague and type(error) is typer.BadParameter):
            return str(error.format_message())
    return ""
