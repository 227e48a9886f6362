"""Builds and searches the tree of dwctl's commands.

The classes of the command objects are private to typer, so they are annotated as `Any`.
"""

import re
from collections.abc import Iterator, Sequence
from copy import copy
from typing import Any

import typer

from dwctl.cmdline.parameters import expand_command_options
from dwctl.cmdline.plain import install_fast_parsers
from dwctl.cmdline.shared import add_shared_options
from dwd.base.frozen import frozen
from dwd.base.help_pages import is_runnable, list_subcommands

IMPLIED = {"sql": "query"}
"""The default subcommand of a command group, used when none is given."""


@frozen
class Found:
    """A resolved command line: the command, the words that name it (`path`), and the remaining words (`rest`)."""

    path: tuple[str, ...]
    command: Any
    rest: tuple[str, ...]


def build_command_tree(app: typer.Typer, words: Sequence[str] = ()) -> Any:
    """Returns the root of the command tree, with the shared options (such as --dry-run) added to each command.

    If `words` name one command, all other commands are left out to save time.
    """
    root = build_declared_tree(_prune_to_path(app, words))
    root.add_help_option = False  # `dwctl.cmdline.dispatch` shows the help
    for verb, command in walk_runnable_commands(root):
        command.add_help_option = False
        add_shared_options(verb, command)
        install_fast_parsers(command, verb)
    return root


def build_declared_tree(app: typer.Typer) -> Any:
    """Returns the root command with each command's declared options, but without the shared ones."""
    return typer.main.get_command(_expand_parameters(app))


def walk_commands(command: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    """Yields the full name and object of every group and command below `command`, in help order."""
    for name, inner in list_subcommands(command).items():
        words = f"{path} {name}".lstrip()
        yield words, inner
        yield from walk_commands(inner, words)


def walk_runnable_commands(command: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    return ((words, inner) for words, inner in walk_commands(command, path) if is_runnable(inner))


def resolve_command(root: Any, words: Sequence[str]) -> Found:
    command, depth = root, 0
    while depth < len(words) and words[depth] in getattr(command, "commands", {}):
        command, depth = command.commands[words[depth]], depth + 1
    return Found(path=tuple(words[:depth]), command=command, rest=tuple(words[depth:]))


def insert_implied_verb(words: Sequence[str]) -> Sequence[str]:
    """Inserts a group's default subcommand, so that `dwctl sql QUERY` becomes `dwctl sql query QUERY`.

    Nothing is inserted before a plain lowercase word, which counts as a subcommand even if it is mistyped.
    """
    noun, first = [*words, "", ""][:2]
    if noun not in IMPLIED or first in {"--help", "-h"} or re.fullmatch(r"[a-z][a-z|-]*", first):
        return words
    if re.match(r"--[^=\n]*\n", first):  # it begins with a comment, and is no option
        return [noun, IMPLIED[noun], *words[2:], "--", first]
    return [noun, IMPLIED[noun], *words[1:]]


def _prune_to_path(app: typer.Typer, words: Sequence[str]) -> typer.Typer:
    if not words:
        return app
    pruned = copy(app)
    pruned.registered_commands = [entry for entry in app.registered_commands if _get_command_name(entry) == words[0]]
    pruned.registered_groups = [copy(entry) for entry in app.registered_groups if entry.name == words[0]]
    for group in pruned.registered_groups:
        group.typer_instance = group.typer_instance and _prune_to_path(group.typer_instance, words[1:])
    return pruned if pruned.registered_commands or pruned.registered_groups else app


def _expand_parameters(app: typer.Typer) -> typer.Typer:
    result = copy(app)
    result.registered_commands = [copy(entry) for entry in app.registered_commands]
    result.registered_groups = [copy(entry) for entry in app.registered_groups]
    for command in result.registered_commands:
        if command.callback:
            command.callback = expand_command_options(command.callback)
    for group in result.registered_groups:
        group.typer_instance = group.typer_instance and _expand_parameters(group.typer_instance)
    return result


def _get_command_name(command: Any) -> str:
    return str(command.name or typer.main.get_command_name(command.callback.__name__))
