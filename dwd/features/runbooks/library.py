"""Loads the built-in runbooks, and parses runbooks off the event loop."""

from collections.abc import Mapping
from functools import cache
from pathlib import Path

from dwd.base.errors import NotFound
from dwd.features.runbooks.context import RunbookContext
from dwd.features.runbooks.core.language import parse
from dwd.features.runbooks.core.model import Runbook
from dwd.features.runbooks.thread_pool import run_in_pool
from dwd.runtime.pinned_package import read_folder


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
