"""Lays a report out as one HTML page that loads nothing and runs nothing."""

from __future__ import annotations

from collections.abc import Iterator
from html import escape

from dwd.papers.sheet import INK, RULE, Section, Sheet, colour

_HEAD = f"""<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<style>
body {{font: 15px/1.4 sans-serif; color: {INK}; max-width: 56em; margin: 2em auto; padding: 0 1em}}
table {{border-collapse: collapse; width: 100%}}
td, th {{border-bottom: 1px solid {RULE}; padding: .3em; text-align: left; vertical-align: top}}
td {{overflow-wrap: anywhere}}
</style>"""


def as_html(sheet: Sheet) -> bytes:
    title = escape(sheet.title)
    lines = [
        _HEAD,
        f"<title>{title}</title>",
        f'<h1>{title}: <span style="color: {colour(sheet.verdict)}">{escape(sheet.verdict)}</span></h1>',
        f"<p>{escape(sheet.summary)}</p>",
        *(line for section in sheet.filled() for line in _table(section)),
        "</html>",
    ]
    return "\n".join(lines).encode()


def _table(section: Section) -> Iterator[str]:
    yield f"<h2>{escape(section.title)}</h2><table>" + "".join(f'<col style="width: {one}%">' for one in section.shares)
    if section.head:
        yield "<tr>" + "".join(f"<th>{escape(text)}</th>" for text in section.head)
    for number, row in enumerate(section.rows):
        yield "<tr>" + "".join(f'<td style="color: {colour(text)}">{escape(text)}</td>' for text in row)
        if section.bars:
            bar = section.bars[number]
            yield f'<td><div style="height: 1em; width: {bar.share:.0%}; background: {colour(bar.verdict)}"></div></td>'
    yield "</table>"
