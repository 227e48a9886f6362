"""The verbs of `dwd` and `dwctl` with their arguments and flags, hidden ones too, and the exit codes."""

import re
from collections.abc import Iterator
from enum import Enum
from functools import cache
from typing import Any

import typer

from tools.surface.places import Place


def lines() -> Iterator[str]:
    yield from (f"exit {code.value} {code.name}" for code in Place.EXITS.get())
    for words, command in verbs().items():
        verb = f"verb {words}"
        yield verb
        arguments = [one for one in command.params if one.param_type_name == "argument"]
        for one in command.params:
            if one in arguments:
                names = [f"#{arguments.index(one) + 1}"]
            else:
                names = [name if one.is_flag else f"{name} VALUE" for name in (*one.opts, *one.secondary_opts)]
            yield from (f"{verb} takes {name}" for name in names)
            yield from (f"{verb} takes {names[0]} {fact}" for fact in _facts(one))
            if one.required:
                yield f"{verb} requires {names[0]}"


@cache
def verbs() -> dict[str, Any]:
    """Returns every command that does something, by its words."""
    waiting = {
        "dwd": typer.main.get_command(Place.DWD.get()),
        "dwctl": Place.ADD_SHARED_FLAGS.get()(Place.DWCTL.get()()),
    }
    found = {}
    while waiting:
        words, command = waiting.popitem()
        below = getattr(command, "commands", {})
        waiting |= {f"{words} {name}": inner for name, inner in below.items()}
        if not below or command.invoke_without_command or " " not in words:
            found[words] = command
    return found


def _facts(parameter: Any) -> Iterator[str]:
    if parameter.nargs == -1 or parameter.multiple:
        yield "repeatedly"
    yield from (f"as {_text(choice)}" for choice in parameter.type_descriptor.choices or ())
    if parameter.default and isinstance(parameter.default, int | float | str | Enum):
        yield f"by default {_text(parameter.default)}"
    elif stated := re.search(r"[Dd]efault: (\d+)\b", parameter.help or ""):  # the verb fills it in
        yield f"by default {stated[1]}"


def _text(value: object) -> str:
    return str(value.value if isinstance(value, Enum) else value)
