"""Renders the console's Jinja templates as HTML, and holds its static files.

Every value is escaped unless it is Markup. A template that uses an undefined name raises an error. Templates are
compiled and run in a thread, so that they do not block the event loop.
"""

import asyncio
import hashlib
from importlib.util import find_spec
from pathlib import Path

from jinja2 import DictLoader, Environment, StrictUndefined
from markupsafe import Markup

from dwd.api.console.formats import FILTERS, url, with_query
from dwd.api.console.options import STATIC
from dwd.api.console.page import Values
from dwd.api.console.remedies import find_remedies
from dwd.api.points import CONSOLE_PAGES
from dwd.base.escaping import escape_lines
from dwd.base.frozen import frozen
from dwd.base.loss_outcomes import describe_lost_domains, describe_outcome
from dwd.base.redundancy import describe_single_copies
from dwd.runtime.pinned_package import read_folder

HERE = Path(__file__).parent
MEDIA_TYPES = {".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}


@frozen
class StaticFile:
    """A static asset. `version` changes with the content, so browsers may cache it forever."""

    media_type: str
    content: bytes
    version: str


class Renderer:
    """Holds the templates and static files. The constructor reads files, so call it in a thread."""

    def __init__(self) -> None:
        self.files = {
            name: StaticFile(media_type=media_type, content=content, version=hashlib.sha256(content).hexdigest()[:12])
            for name, content in _read_files("static").items()
            if (media_type := MEDIA_TYPES.get(Path(name).suffix))
        }
        self._templates = Environment(
            loader=DictLoader({name: text.decode() for name, text in _read_files("templates").items()}),
            autoescape=True,
            finalize=_escape_invisible,
            undefined=StrictUndefined,
            trim_blocks=True,
            lstrip_blocks=True,
            auto_reload=False,
        )
        self._templates.filters.update(FILTERS)
        self._templates.globals.update(
            url=url,
            with_query=with_query,
            static=self._build_static_url,
            single_copies=describe_single_copies,
            find_remedies=find_remedies,
            describe_loss=describe_lost_domains,
            describe_outcome=describe_outcome,
        )
        self._templates.globals["ui"] = self._templates.get_template("ui.html").module

    async def render(self, template: str, macro: str, values: Values, **shared: object) -> Markup:
        """Calls a macro of a template with `values`. Every macro in that template can read `shared`."""
        return await asyncio.to_thread(self._render, template, macro, values, shared)

    def _render(self, template: str, macro: str, values: Values, shared: dict[str, object]) -> Markup:
        rendered: Markup = getattr(self._templates.get_template(template).make_module(shared), macro)(**values)
        return rendered

    def _build_static_url(self, name: str) -> str:
        return f"{STATIC}{name}?v={self.files[name].version}"


def list_asset_directories(name: str) -> list[Path]:
    """Returns the directories called `name`, such as "static", of the console and of each feature that adds pages."""
    specs = (find_spec(extension.reference.partition(":")[0]) for extension in CONSOLE_PAGES.registered)
    return [HERE / name, *(Path(spec.origin).with_name(name) for spec in specs if spec and spec.origin)]


def _escape_invisible(value: object) -> object:
    """Escapes invisible characters in a value that a template prints.

    Values that a form will submit again must not be altered. Templates pass those through Jinja's `e` filter, which
    makes them Markup, and this function leaves Markup unchanged.
    """
    return escape_lines(value) if isinstance(value, str) and not isinstance(value, Markup) else value


def _read_files(name: str) -> dict[str, bytes]:
    return {path: content for folder in list_asset_directories(name) for path, content in read_folder(folder).items()}
