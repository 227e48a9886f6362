"""Loads the built-in runbooks, and parses runbooks off the event loop."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from pathlib import Path

from dwd.base import gates
from dwd.base.errors import NotFound
from dwd.base.ids import CONTROL_GROUP
from dwd.features.runbooks.context import RunbookContext
from dwd.features.runbooks.core.language import parse
from dwd.features.runbooks.core.model import Runbook
from dwd.features.runbooks.thread_pool import run_in_pool
from dwd.meta.core.command_versions import version_needed_error
from dwd.runtime.pinned_package import read_folder

SPELLINGS_VERSION = gates.RUNBOOK_SPELLINGS


@cache
def shipped() -> Mapping[str, str]:
    """Returns the sources of the built-in runbooks, sorted by name."""
    files = read_folder(Path(__file__).with_name("shipped"))
    return dict(sorted((name.removesuffix(".yaml"), text.decode()) for name, text in files.items()))


def get_built_in_source(name: str) -> str:
    """Returns a built-in runbook's source. Raises NotFound."""
    if name not in shipped():
        hint = "run `dwctl runbook list`; to use a file, specify a name that ends in .yaml"
        raise NotFound("runbook.not_found", f"runbook {name[:64]!r} not found", hint=hint)
    return shipped()[name]


async def load(context: RunbookContext, source: str) -> Runbook:
    """Parses a runbook in the thread pool. Raises InvalidArgument."""
    return await run_in_pool(parse, source, context.admin.verbs)


def require_compatible_syntax(context: RunbookContext, runbook: Runbook, kept_texts: Mapping[str, str]) -> None:
    """Raises Conflict if the runbook or its parameters use syntax that dwd 1.1 cannot parse.

    The check applies only while the cluster may still contain a dwd 1.1 node, which could take over the run.
    `kept_texts` holds the parameters that are stored as text, which that node would have to parse.
    """
    places = [f"the value on line {line}" for line in runbook.new_spellings]
    booleans = (
        parameter.name
        for parameter in runbook.parameters
        if parameter.type == "boolean" and parameter.name in kept_texts
    )
    places += [name for name in booleans if kept_texts[name] not in {"true", "yes", "false", "no"}]
    if places and context.meta.version(CONTROL_GROUP) < SPELLINGS_VERSION:
        raise version_needed_error(f"{places[0]}, unless it is written like 90m or true,", SPELLINGS_VERSION)
