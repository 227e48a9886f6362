"""Adds shared options to each command, depending on what the command does and on the options that it declares.

* A command with `--json` gets `--output` and `--quiet`.
* A command that changes something gets `--dry-run`, unless it has its own.
* A command with `--wait` gets `--timeout`.
* A command that plans a job gets `--plan`.

The values of these options are not passed to the command. They are stored in the current `Invocation` while it runs.
"""

import math
import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from enum import StrEnum
from functools import cache
from typing import Annotated, Any

import typer

from dwctl.cmdline import effects
from dwctl.dry_run import Withheld
from dwctl.invocation import Form, Invocation, use_invocation
from dwctl.output import Output
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.exits import exit_code
lazy from dwd.base.quantities import parse_duration

PREFIX = "shared_"
_SURROGATE = re.compile("[\ud800-\udfff]")
"""Matches a surrogate character, which Python substitutes for each invalid UTF-8 byte of an argument."""
_OUT_OF_RANGE = "Value out of range: "


class Format(StrEnum):
    JSON = "json"
    YAML = "yaml"
    CSV = "csv"
    RAW_CSV = "raw-csv"


def _declare_options(
    shared_dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show what would be done without changing anything.")
    ] = False,
    shared_plan: Annotated[
        str | None,
        typer.Option(
            "--plan", metavar="HASH|FILE", help="Start only if the plan matches this --dry-run plan; otherwise exit 8."
        ),
    ] = None,
    shared_timeout: Annotated[
        str, typer.Option("--timeout", metavar="TIME", help="Stop waiting after this duration, like 10m, and exit 6.")
    ] = "",
    shared_output: Annotated[Format | None, typer.Option("--output", help="Output format.")] = None,
    shared_quiet: Annotated[bool, typer.Option("--quiet", "-q", help="Print only names, IDs and errors.")] = False,
) -> None:
    """A dummy command whose signature declares the shared options to typer."""


@cache
def _build_options() -> dict[str, Any]:
    app = typer.Typer(add_completion=False)
    app.command()(_declare_options)
    return {option.opts[0]: option for option in typer.main.get_command(app).params}


def add_shared_options(verb: str, command: Any) -> None:
    """Adds the shared options to a command like "bucket create", and wraps its callback to apply them."""
    own = {name for parameter in command.params for name in parameter.opts}
    command.params += [_build_options()[name] for name in _list_shared_options(verb, own) if name not in own]
    callback = command.callback

    def run(**given: Any) -> None:
        shared = {name.removeprefix(PREFIX): given.pop(name) for name in list(given) if name.startswith(PREFIX)}
        if (given | shared).get("plan") == "":  # it would agree to any plan
            raise InvalidArgument(
                "dwctl.usage", "--plan is empty", hint="specify a plan; check for an unset shell variable"
            )
        invocation = _build_invocation(verb, shared, as_json=given.get("as_json", False))
        invocation.own_dry_run = given.get("dry_run", False)
        sink = Output(as_json=invocation.form is not Form.PEOPLE)
        if "as_json" in given:
            given["as_json"] = sink.as_json
        with use_invocation(invocation):
            try:
                if invocation.dry_run and verb in effects.LOCAL:
                    _stop_local_dry_run(verb, given)
                with translate_value_errors(verb, given.values()):
                    callback(**given)
            except Withheld as withheld:
                sink.print_result(withheld.document(), "\n".join(withheld.lines()))
                sink.note("dry run: nothing was changed; the command was not validated and may still fail")
            except DwError as error:
                sink.error(error)
                raise typer.Exit(exit_code(error)) from error

    command.callback = run


@contextmanager
def translate_value_errors(verb: str, values: Iterable[object]) -> Iterator[None]:
    """Converts errors caused by bad argument values into InvalidArgument.

    It covers text that is not UTF-8, numbers that do not fit into a request, and paths that cannot be used.
    """
    try:
        yield
    except UnicodeError as error:  # the name of a file may be any bytes, so this cannot be checked in advance
        if (word := next(filter(_SURROGATE.search, _flatten_words(values)), None)) is None:
            raise
        hint = "names and keys must be UTF-8; check the locale"
        raise InvalidArgument("dwctl.usage", f"{word[:40]!a} is not valid UTF-8", hint=hint) from error
    except ValueError as error:
        if not str(error).startswith(_OUT_OF_RANGE):
            raise
        message = f"a value is out of range: {str(error).removeprefix(_OUT_OF_RANGE)[:40]}"
        raise InvalidArgument("dwctl.usage", message, hint=f"see `dwctl {verb} --help`") from error
    except OSError as error:
        if error.filename is None:
            raise
        message = f"cannot use {str(error.filename)[:200]}: {error.strerror}"
        raise InvalidArgument("dwctl.file", message, hint="check the path") from error


def _list_shared_options(verb: str, own: set[str]) -> Iterator[str]:
    if not effects.is_read_only_command(verb):
        yield "--dry-run"
    if {"--dry-run", "--wait"} <= own and not verb.startswith(effects.OWN_PLANS):
        yield "--plan"
    if "--wait" in own or verb in effects.FOLLOWING:
        yield "--timeout"
    if "--json" in own:
        yield from ("--output", "--quiet")


def _build_invocation(verb: str, shared: dict[str, Any], *, as_json: bool) -> Invocation:
    requested = {Form.JSON: as_json, Form.QUIET: shared.get("quiet")}
    chosen = {form for form, given in requested.items() if given}
    raw_csv = shared.get("output") == Format.RAW_CSV
    if shared.get("output"):
        chosen.add(Form.CSV if raw_csv else Form(shared["output"]))
    if len(chosen) > 1:
        message = f"{' and '.join(sorted(chosen))} cannot be used together"
        raise InvalidArgument("dwctl.usage", message, hint="pass only one of --json, --output and --quiet")
    return Invocation(
        form=chosen.pop() if chosen else Form.PEOPLE,
        raw_csv=raw_csv,
        dry_run=shared.get("dry_run", False),
        plan=shared.get("plan") or "",
        timeout_seconds=_parse_seconds(shared["timeout"]) if shared.get("timeout") else math.inf,
        upgrading=verb.startswith("upgrade "),
    )


def _parse_seconds(text: str) -> int:
    return parse_duration(text)


def _stop_local_dry_run(verb: str, given: dict[str, Any]) -> None:
    fields = {
        name: " ".join(map(str, value)) if isinstance(value, list | tuple) else str(value)
        for name, value in given.items()
        if value and name != "as_json"
    }
    raise Withheld(effects.LOCAL[verb], fields)


def _flatten_words(values: Iterable[object]) -> Iterator[str]:
    for value in values:
        yield from map(str, value if isinstance(value, list | tuple) else [value])
