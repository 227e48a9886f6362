"""Extracts the help content of a `dwd` or `dwctl` command, for `--help`, the man pages and docs/commands.md.

Commands are annotated as `Any` here, because typer keeps their classes private.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any

from dwd.base.frozen import frozen

COMMON = ("--context", "--json", "--output", "--quiet")
"""The options that nearly every command has. Help pages list them separately."""
HELP = ("--help", "-h")
_EXAMPLE = "Example: "

Rows = tuple[tuple[str, str], ...]
"""The rows of a help section: pairs of a command, argument or option and its help text."""


@frozen
class Page:
    """The help content of one command or command group."""

    name: str
    summary: str
    usage: str
    paragraphs: tuple[str, ...]
    commands: Rows
    groups: Mapping[str, Sequence[str]]
    """The names of the commands, by the heading that they are listed under."""
    arguments: Rows
    options: Rows
    common: Rows
    examples: tuple[str, ...]
    closing: str

    @property
    def sections(self) -> list[tuple[str, Rows]]:
        ungrouped = dict(self.commands)
        parts = {title: tuple((name, ungrouped.pop(name)) for name in names) for title, names in self.groups.items()}
        parts |= {"Commands": tuple(ungrouped.items()), "Arguments": self.arguments}
        parts |= {"Options": self.options, "Common options": self.common}
        return [(title, rows) for title, rows in parts.items() if rows]


def build_help_page(name: str, command: Any) -> Page:
    """Builds a command's help page. `name` is the full command, such as "dwctl bucket create".

    To list its subcommands under headings, a command sets "obj" in its context settings to a value for `Page.groups`.
    """
    visible = [param for param in command.params if not param.hidden]
    arguments = [param for param in visible if param.param_type_name == "argument"]
    options = [param for param in visible if param.param_type_name == "option"]
    required = [_format_option(param) for param in options if param.required]
    usage = (
        [name, *map(_format_argument, arguments), *required, "[OPTIONS]"] if is_runnable(command) else [name, "COMMAND"]
    )
    epilog = command.epilog or ""
    return Page(
        name=name,
        summary=summary(command),
        usage=" ".join(usage),
        paragraphs=tuple(" ".join(part.split()) for part in (command.help or "").split("\n\n") if part),
        commands=tuple((word, summary(subcommand)) for word, subcommand in list_subcommands(command).items()),
        groups=command.context_settings.get("obj", {}),
        arguments=tuple((_format_argument(param).strip("[]"), _format_help(param)) for param in arguments),
        options=tuple((_format_option(param), _format_help(param)) for param in options if param.opts[0] not in COMMON),
        common=tuple((_format_option(param), _format_help(param)) for param in options if param.opts[0] in COMMON),
        examples=tuple(re.split(r"; (?=dwctl |dwd |eval )", epilog[len(_EXAMPLE) :])) if _EXAMPLE in epilog else (),
        closing="" if _EXAMPLE in epilog else epilog,
    )


def list_subcommands(command: Any) -> dict[str, Any]:
    """Returns the visible subcommands by name."""
    return {name: inner for name, inner in getattr(command, "commands", {}).items() if not inner.hidden}


def is_runnable(command: Any) -> bool:
    """Returns whether the command can run without a subcommand."""
    return not hasattr(command, "commands") or bool(command.invoke_without_command)


def asks_for_help(command: Any, words: Sequence[str]) -> bool:
    """Returns whether -h or --help appears as an option, and not as the value of one."""
    value_options = {name for param in command.params if not getattr(param, "is_flag", True) for name in param.opts}
    remaining = iter(words)
    for word in remaining:
        if word in {*HELP, "--"}:
            return word in HELP
        if word in value_options:
            next(remaining, None)
    return False


def summary(command: Any) -> str:
    """Returns the first sentence of a command's help."""
    paragraph = " ".join((command.help or "").partition("\n\n")[0].split())
    return re.split(r"(?<=[^.]\.) (?=[A-Z`-])", paragraph, maxsplit=1)[0]


def list_choices(parameter: Any) -> list[str]:
    return [str(getattr(choice, "value", choice)) for choice in parameter.type_descriptor.choices or ()]


def _format_argument(parameter: Any) -> str:
    name = (parameter.metavar or "|".join(list_choices(parameter)) or parameter.name.upper()).strip("_")
    name = re.sub(r"^\[(.*)\]|\.\.\.$", r"\1", name) + ("..." if parameter.nargs == -1 else "")
    return name if parameter.required else f"[{name}]"


def _format_option(parameter: Any) -> str:
    names = ", ".join((*parameter.opts, *parameter.secondary_opts))
    if parameter.is_flag:
        return names
    descriptor = parameter.type_descriptor
    kind = "PATH" if descriptor.is_path else "N" if descriptor.annotation in {int, float} else "TEXT"
    return f"{names} {parameter.metavar or '|'.join(list_choices(parameter)) or kind}"


def _format_help(parameter: Any) -> str:
    default = getattr(parameter.default, "value", parameter.default)
    text = " ".join((parameter.help or "").split())
    if default is True and parameter.secondary_opts:
        default = parameter.opts[0]
    if isinstance(default, bool) or not default or "default" in text.lower():
        return text
    return f"{text} Default: {default}."
