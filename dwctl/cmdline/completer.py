"""Computes shell completions.

The shell sets an environment variable to request completion, and runs dwctl with the words up to the cursor as
arguments. The last word is the one being typed, and may be empty. Each line of the output is a word, a tab and a
description.
"""

import re
from collections.abc import Sequence
from typing import Any

from dwctl.cmdline import tree, values
from dwctl.cmdline.dispatch import Load
from dwd.base.help_pages import HELP, list_choices, list_subcommands, summary

_PLAIN = re.compile(r"[\w.,:/=@+-]+")
"""Matches the words that are safe to offer as completions. Shells insert completions without quoting them."""


def completions(load: Load, words: Sequence[str]) -> list[str]:
    *before, typed = words or [""]
    resolved = tree.resolve_command(tree.build_command_tree(load(before[0] if before else HELP[0]), before), before)
    offered = _list_candidates(resolved, typed)
    return [f"{word}\t{about}" for word, about in offered.items() if word.startswith(typed) and _PLAIN.fullmatch(word)]


def _list_candidates(resolved: tree.Found, typed: str) -> dict[str, str]:
    parameters = [param for param in resolved.command.params if not param.hidden]
    options = {
        name: param for param in parameters for name in (*param.opts, *param.secondary_opts) if name.startswith("-")
    }
    given, count, pending = _parse_words(resolved.rest, options)
    if pending is None and typed.startswith("-"):
        return {name: param.help or "" for name, param in options.items() if name.startswith("--")} | {HELP[0]: ""}
    if pending is None and list_subcommands(resolved.command):
        return (
            {}
            if resolved.rest
            else {name: summary(inner) for name, inner in list_subcommands(resolved.command).items()}
        )
    arguments = [param for param in parameters if param.param_type_name == "argument"]
    if pending is None and arguments and (count < len(arguments) or arguments[-1].nargs == -1):
        pending = arguments[min(count, len(arguments) - 1)]
    if pending is None:
        return {}
    if fixed := list_choices(pending):
        return dict.fromkeys(fixed, "")
    kinds = values.get_completion_kinds(" ".join(resolved.path), pending.opts[0])
    return values.look_up(kinds, given.get("--context")) if kinds else {}


def _parse_words(words: Sequence[str], options: dict[str, Any]) -> tuple[dict[str, str], int, Any]:
    """Returns the values of options, the number of arguments, and the option that still lacks its value."""
    given: dict[str, str] = {}
    count, pending = 0, None
    for word in words:
        name, equals, value = word.partition("=")
        if pending is not None and word == "=":  # bash makes three words of --context=lab
            continue
        if pending is not None:
            given[pending.opts[0]], pending = word, None
        elif name in options and equals:
            given[name] = value
        elif word in options:
            pending = None if options[word].is_flag else options[word]
        else:
            count += 1
    return given, count, pending
