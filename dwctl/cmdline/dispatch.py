"""Dispatches one command line.

It runs a command, prints a help or manual page, or raises an error that suggests the intended command.
"""

import sys
from collections.abc import Callable, Sequence
from typing import Any

import typer

from dwctl.cmdline import effects, tree
from dwctl.output import print_exact, print_styled
from dwd.base.errors import InvalidArgument
from dwd.base.exits import Exit
from dwd.base.help_pages import HELP, asks_for_help, build_help_page, is_runnable, list_subcommands
from dwd.base.terminal import has_colours, terminal_width
lazy from dwctl import manual
lazy from dwctl.cmdline.suggestions import suggest_commands
lazy from dwd.base.help_text import help_text

UsageError: type[Any] = typer.BadParameter.__bases__[0]
"""The exception for invalid options. typer does not export it by name."""

Load = Callable[[str], typer.Typer]
"""Loads the commands needed for a command line's first word. An empty word loads all commands."""


def run(load: Load, words: Sequence[str]) -> int:
    """Runs the command line and returns its exit code. Raises InvalidArgument for invalid usage."""
    if words[:1] == ["help"]:
        if (
            words[1:]
            and not words[1].startswith("-")
            and words[1] not in list_subcommands(tree.build_declared_tree(load(HELP[0])))
        ):
            _print_manual_topic("-".join(word for word in words[1:] if word not in HELP))
            return Exit.DONE
        words = [*words[1:], HELP[0]]
    words = tree.insert_implied_verb(words)
    resolved = tree.resolve_command(tree.build_command_tree(load(words[0] if words else HELP[0]), words), words)
    name, command, rest = " ".join(("dwctl", *resolved.path)), resolved.command, resolved.rest
    if list_subcommands(command) and rest and not rest[0].startswith("-"):
        raise _make_unknown_command_error(load, resolved)
    if asks_for_help(command, rest) or not (rest or is_runnable(command)):
        _print_help(name, command)
        return Exit.DONE if rest else Exit.USAGE
    try:
        with command.make_context(name, list(rest)) as context:
            command.invoke(context)
    except typer.Exit as ended:
        return ended.exit_code
    except UsageError as error:
        hint = _build_usage_hint(name, command)
        raise InvalidArgument("dwctl.usage", error.format_message().rstrip("."), hint=hint) from error
    return Exit.DONE


def _build_usage_hint(name: str, command: Any) -> str:
    """Returns the hint for a usage error.

    Only read-only commands get an example, because people paste hints into their shell.
    """
    see = f"see `{name} --help`"
    if not is_runnable(command):
        return f"put options after the command; {see}"
    examples = (
        build_help_page(name, command).examples if effects.is_read_only_command(name.removeprefix("dwctl ")) else ()
    )
    return f"use it like `{examples[0]}`, or {see}" if examples else see


def _print_help(name: str, command: Any) -> None:
    print_styled(help_text(build_help_page(name, command), terminal_width(sys.stdout), colours=has_colours(sys.stdout)))


def _print_manual_topic(topic: str) -> None:
    if topic != "topics":
        print_exact(manual.render_manual_page(manual.resolve_topic(topic)))
        return
    print_exact("Read a page or one of its tasks with `dwctl help TOPIC`.\n")
    for name, title, tasks in manual.list_manual_contents():
        print_exact("\n".join([f"{name:<28}{title}", *(f"  {task}" for task in tasks)]))


def _make_unknown_command_error(load: Load, resolved: tree.Found) -> InvalidArgument:
    name = " ".join(("dwctl", *resolved.path))
    commands = [
        words
        for words, _ in tree.walk_commands(tree.build_command_tree(load(resolved.path[0] if resolved.path else "")))
    ]
    meant = " or ".join(
        f"`dwctl {suggestion}`" for suggestion in suggest_commands(resolved.path, resolved.rest, commands)
    )
    hint = f"did you mean {meant}?" if meant else f"run `{name} --help` to list the commands"
    if not meant and resolved.rest[1:] and " ".join(resolved.path) in tree.IMPLIED:
        hint = f'put the text in quotes, for example {name} "{resolved.rest[0][:40]} ..."'
    return InvalidArgument("dwctl.usage", f"{name} has no command {resolved.rest[0][:40]!r}", hint=hint)
