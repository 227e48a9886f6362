"""Expands a command's typed parameters into command-line options, and injects their values.

* `client: Client` adds `--context`. The value is a client that connects on first use, and is closed after the command.
* `sink: Output` adds `--json`. The value is the object through which the command prints.
* A dataclass parameter adds one option for each field. The value is an instance of the dataclass.
* `Annotated[SomeDataclass, "field", ...]` adds only the named fields, in that order. Other fields keep their defaults.

In the help, the added options come after the command's own options. The exception is a dataclass parameter with a
default value: its options stay at that parameter's position.
"""

from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, is_dataclass
from functools import partial, wraps
from inspect import Parameter, Signature, get_annotations, signature
from typing import Annotated, Any, get_args, get_origin

from dwctl.output import Output
from dwctl.session import Client, ContextOption, JsonFlag, LazyClient

_CONTEXT = Parameter("context", Parameter.KEYWORD_ONLY, default=None, annotation=ContextOption)
_JSON = Parameter("as_json", Parameter.KEYWORD_ONLY, default=False, annotation=JsonFlag)


@dataclass(slots=True)
class _Group:
    """The command-line options that one function parameter expands to.

    `make` builds the parameter's value from the options' values. `rank` orders the groups in the help.
    """

    options: list[Parameter]
    make: Callable[..., object]
    rank: int


def expand_command_options(verb: Callable[..., None]) -> Callable[..., None]:
    """Wraps a command function so that its signature has only plain arguments and options, which typer can read."""
    cleanup = ExitStack()
    groups = {
        name: _expand_parameter(parameter, cleanup)
        for name, parameter in signature(verb, eval_str=True).parameters.items()
    }

    @wraps(verb)
    def run(**given: Any) -> None:
        values = {
            name: group.make(**{option.name: given[option.name] for option in group.options})
            for name, group in groups.items()
        }
        with cleanup:
            verb(**values)

    options = [option for group in sorted(groups.values(), key=lambda group: group.rank) for option in group.options]
    run.__signature__ = Signature(options)  # type: ignore[attr-defined]
    run.__annotations__ = {option.name: option.annotation for option in options}
    return run


def _expand_parameter(parameter: Parameter, cleanup: ExitStack) -> _Group:
    declared = parameter.annotation
    if declared is Output:
        return _Group([_JSON], Output, rank=3)
    if declared is Client:
        return _Group([_CONTEXT], partial(LazyClient, cleanup), rank=2)
    kind, *names = get_args(declared) if get_origin(declared) is Annotated else (declared,)
    if isinstance(kind, type) and is_dataclass(kind):
        types = get_annotations(kind, eval_str=True)
        options = [
            Parameter(
                name, Parameter.KEYWORD_ONLY, default=kind.__dataclass_fields__[name].default, annotation=types[name]
            )
            for name in names or types
        ]
        return _Group(options, kind, rank=1 if parameter.default is Parameter.empty else 0)
    own = parameter.replace(kind=Parameter.KEYWORD_ONLY)
    return _Group([own], lambda **given: given[own.name], rank=2 if declared is ContextOption else 0)
