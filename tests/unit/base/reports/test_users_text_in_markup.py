"""Users' text stays text in Markdown and in the console's HTML."""

import html

import pytest
from markdown_it import MarkdownIt

from dwd.api.console.formats import render_message
from dwd.api.console.rendering import Renderer
from dwd.base.reports.markdown_form import as_markdown
from dwd.base.reports.sheet import Section, Sheet
from dwd.pb.admin.v1 import runbooks_pb2


@pytest.mark.parametrize("text", ["# a", "- a", "1. a", "---", "*a* __b__ `c` <d> [e](f) &amp; | \\ :x: @g \x1b"])
def test_markdown_renders_as_the_text(text: str) -> None:
    sheet = Sheet(title="t", verdict="met", summary=text, sections=[Section("s", (100,), ("h",), [(text,)])])
    page = MarkdownIt().enable("table").render(as_markdown(sheet).decode())
    shown = html.escape(text.replace("\x1b", "\\x1b"))
    assert f"<p>{shown}</p>" in page
    assert f"<td>{shown}</td>" in page


async def test_console_shows_an_approval_as_typed_and_sends_values_back_exactly() -> None:
    renderer, step = Renderer(), runbooks_pb2.RunbookStep(action="approve", text="Delete **a** `b`\u202e?")
    page = await renderer.render("pieces.html", "steps", {"rows": [step], "caller": lambda _: ""})
    assert "Delete **a** `b`\\u202e?" in page
    field = await renderer.render("ui.html", "field", {"name": "key", "label": "", "value": '"\u202e'})
    assert 'value="&#34;\u202e"' in field
    assert render_message("a`b`c\x1b: see `dwctl why`.") == "a`b`c\\x1b: see <code>dwctl why</code>."
