"""Renders a report as a single HTML page without scripts or external resources."""

import html
from collections.abc import Iterator

from dwd.base.escaping import escape_invisible
from dwd.base.reports.sheet import INK, RULE, Section, Sheet, verdict_color

_HEAD = f"""<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<style>
body {{font: 15px/1.4 sans-serif; color: {INK}; max-width: 56em; margin: 2em auto; padding: 0 1em}}
table {{border-collapse: collapse; width: 100%}}
td, th {{border-bottom: 1px solid {RULE}; padding: .3em; text-align: left; vertical-align: top}}
td {{overflow-wrap: anywhere; white-space: pre-wrap}}
</style>"""


def as_html(sheet: Sheet) -> bytes:
    title = _escape_text(sheet.title)
    lines = [
        _HEAD,
        f"<title>{title}</title>",
        f'<h1>{title}: <span style="color: {verdict_color(sheet.verdict)}">{_escape_text(sheet.verdict)}</span></h1>',
        f"<p>{_escape_text(sheet.summary)}</p>",
        *(line for section in sheet.nonempty_sections() for line in _render_table(section)),
        *([f"<footer><p>{_escape_text(sheet.footer)}</footer>"] if sheet.footer else []),
        "</html>",
    ]
    return "\n".join(lines).encode()


def _render_table(section: Section) -> Iterator[str]:
    note = section.note and f"<p>{_escape_text(section.note)}</p>"
    yield f"<h2>{_escape_text(section.title)}</h2>{note}<table>" + "".join(
        f'<col style="width: {share}%">' for share in section.shares
    )
    if section.head:
        yield "<tr>" + "".join(f"<th>{_escape_text(text)}</th>" for text in section.head)
    for number, row in enumerate(section.rows):
        yield "<tr>" + "".join(f'<td style="color: {verdict_color(text)}">{_escape_text(text)}</td>' for text in row)
        if section.bars:
            bar = section.bars[number]
            yield (
                f'<td><div style="height: 1em; width: {bar.share:.0%}; '
                f'background: {verdict_color(bar.verdict)}"></div></td>'
            )
    yield "</table>"


def _escape_text(text: str) -> str:
    return html.escape(escape_invisible(text, keep="\n"))
