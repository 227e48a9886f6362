"""Walks the commands that typer makes. Their classes are private to typer, so they are `Any` here."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from copy import copy
from typing import Any

import typer

from dwctl.cmdline.parameters import expanded
from dwctl.cmdline.plain import read_plainly
from dwctl.cmdline.shared import equip
from dwd.base.frozen import frozen
from dwd.base.help_pages import below, is_verb

IMPLIED = {"sql": "query"}
"""The verb that a noun stands for when no verb follows it."""


@frozen
class Found:
    """The command that the first words of a line name, and the words after them."""

    path: tuple[str, ...]
    command: Any
    rest: tuple[str, ...]


def built(app: typer.Typer, words: Sequence[str] = ()) -> Any:
    """Returns the root command with equipped verbs. If `words` name a verb, the others are left out to save time."""
    root = declared(_only(app, words))
    root.add_help_option = False  # `dwctl.cmdline.dispatch` shows the help
    for verb, command in verbs(root):
        command.add_help_option = False
        equip(verb, command)
        read_plainly(command, verb)
    return root


def declared(app: typer.Typer) -> Any:
    """Returns the root command with only the options that the verbs' parameters stand for."""
    return typer.main.get_command(_expanded(app))


def commands(command: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    """Yields every noun and verb below a command with its words, in the order of the help."""
    for name, inner in below(command).items():
        words = f"{path} {name}".lstrip()
        yield words, inner
        yield from commands(inner, words)


def verbs(command: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    return ((words, inner) for words, inner in commands(command, path) if is_verb(inner))


def find(root: Any, words: Sequence[str]) -> Found:
    command, depth = root, 0
    while depth < len(words) and words[depth] in getattr(command, "commands", {}):
        command, depth = command.commands[words[depth]], depth + 1
    return Found(path=tuple(words[:depth]), command=command, rest=tuple(words[depth:]))


def spelled_out(words: Sequence[str]) -> Sequence[str]:
    """Returns the words with the verb that may be left out. One plain word is more likely a verb that is mistyped."""
    noun, first = [*words, "", ""][:2]
    if noun not in IMPLIED or first in {"--help", "-h"} or re.fullmatch(r"[a-z][a-z|-]*", first):
        return words
    if re.match(r"--[^=\n]*\n", first):  # it begins with a comment, and is no option
        return [noun, IMPLIED[noun], *words[2:], "--", first]
    return [noun, IMPLIED[noun], *words[1:]]


def _only(app: typer.Typer, words: Sequence[str]) -> typer.Typer:
    if not words:
        return app
    made = copy(app)
    made.registered_commands = [one for one in app.registered_commands if _name(one) == words[0]]
    made.registered_groups = [copy(one) for one in app.registered_groups if one.name == words[0]]
    for group in made.registered_groups:
        group.typer_instance = group.typer_instance and _only(group.typer_instance, words[1:])
    return made if made.registered_commands or made.registered_groups else app


def _expanded(app: typer.Typer) -> typer.Typer:
    made = copy(app)
    made.registered_commands = [copy(one) for one in app.registered_commands]
    made.registered_groups = [copy(one) for one in app.registered_groups]
    for command in made.registered_commands:
        if command.callback:
            command.callback = expanded(command.callback)
    for group in made.registered_groups:
        group.typer_instance = group.typer_instance and _expanded(group.typer_instance)
    return made


def _name(command: Any) -> str:
    return str(command.name or typer.main.get_command_name(command.callback.__name__))
