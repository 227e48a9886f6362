"""Handles omitted options that keep their stored values."""

import typer


def drop_default(context: typer.Context, parameter: typer.CallbackParam, value: str) -> str | None:
    """An option's callback that gives the command None if the option was omitted."""
    source = context.get_parameter_source(parameter.name or "")
    return None if source and source.name == "DEFAULT" else value
