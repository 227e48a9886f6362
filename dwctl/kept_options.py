"""Handles omitted options that keep their stored values. Release 1.4 reset them."""

from __future__ import annotations

from collections.abc import Mapping

import typer

from dwctl.output import print_stderr


def warn_of_kept_options(kept: Mapping[str, object]) -> None:
    """Warns in every output format. `kept` maps the argument that resets an option to whether its value stays."""
    if resets := [argument for argument, is_kept in kept.items() if is_kept]:
        print_stderr(f"warning: omitted options keep their earlier values; to reset them, pass {' '.join(resets)}\n")


def drop_default(context: typer.Context, parameter: typer.CallbackParam, value: str) -> str | None:
    """An option's callback that gives the command None if the option was omitted."""
    source = context.get_parameter_source(parameter.name or "")
    return None if source and source.name == "DEFAULT" else value
