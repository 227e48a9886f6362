"""Runs one command line: a verb, a page of help, or an error that suggests what was meant."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from typing import Any

import typer

from dwctl.cmdline import effects, tree
from dwctl.output import print_styled
from dwctl.terminal import has_colours, width_of
from dwd.base.errors import InvalidArgument
from dwd.base.exits import Exit

UsageError: type[Any] = typer.BadParameter.__bases__[0]
"""The exception for invalid options. typer does not export it by name."""
HELP = ("--help", "-h")

Load = Callable[[str], typer.Typer]
"""Returns the commands that a line with this first word may need; all of them for the empty word."""


def run(load: Load, words: Sequence[str]) -> int:
    """Returns the exit code. Raises InvalidArgument for a line that is not understood."""
    if words[:1] == ["help"]:
        words = [*words[1:], HELP[0]]
    words = tree.spelled_out(words)
    found = tree.find(tree.built(load(words[0] if words else HELP[0]), words), words)
    name, command, rest = " ".join(("dwctl", *found.path)), found.command, found.rest
    if tree.below(command) and rest and not rest[0].startswith("-"):
        raise _unknown(load, found)
    if asks_for_help(command, rest) or not (rest or tree.is_verb(command)):
        _print_help(name, command)
        return Exit.DONE if rest else Exit.USAGE
    try:
        with command.make_context(name, list(rest)) as context:
            command.invoke(context)
    except typer.Exit as ended:
        return ended.exit_code
    except UsageError as error:
        hint = _usage_hint(name, command)
        raise InvalidArgument("dwctl.usage", error.format_message().rstrip("."), hint=hint) from error
    return Exit.DONE


def asks_for_help(command: Any, words: Sequence[str]) -> bool:
    """Returns whether -h or --help appears as an option, and not as the value of one."""
    valued = {name for one in command.params if not getattr(one, "is_flag", True) for name in one.opts}
    remaining = iter(words)
    for word in remaining:
        if word in {*HELP, "--"}:
            return word in HELP
        if word in valued:
            next(remaining, None)
    return False


def _usage_hint(name: str, command: Any) -> str:
    """Returns a hint. Only read-only verbs get an example, because people paste hints."""
    from dwctl.cmdline.pages import page_of

    see = f"see `{name} --help`"
    if not tree.is_verb(command):
        return f"options follow the verb; {see}"
    examples = page_of(name, command).examples if effects.only_reads(name.removeprefix("dwctl ")) else ()
    return f"write it like `{examples[0]}`, or {see}" if examples else see


def _print_help(name: str, command: Any) -> None:
    from dwctl.cmdline.help import help_text
    from dwctl.cmdline.pages import page_of

    print_styled(help_text(page_of(name, command), width_of(sys.stdout), colours=has_colours(sys.stdout)))


def _unknown(load: Load, found: tree.Found) -> InvalidArgument:
    from dwctl.cmdline.suggestions import suggestions

    name = " ".join(("dwctl", *found.path))
    commands = [words for words, _ in tree.commands(tree.built(load(found.path[0] if found.path else "")))]
    meant = " or ".join(f"`dwctl {one}`" for one in suggestions(found.path, found.rest, commands))
    hint = f"did you mean {meant}?" if meant else f"`{name} --help` shows what there is"
    if not meant and found.rest[1:] and " ".join(found.path) in tree.IMPLIED:
        hint = f'put the text into quotes, as in {name} "{found.rest[0][:40]} ..."'
    return InvalidArgument("dwctl.usage", f"{name} has no command {found.rest[0][:40]!r}", hint=hint)
