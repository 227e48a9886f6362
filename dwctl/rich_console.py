"""Provides a `rich` console that ignores markup and emoji codes, and escapes control characters."""

from collections.abc import Iterable

from rich.console import Console, ConsoleOptions, RenderableType
from rich.segment import Segment
from rich.text import Text

from dwd.base.escaping import escape_lines


class EscapingConsole(Console):
    def __init__(self, *, stderr: bool = False) -> None:
        super().__init__(stderr=stderr, highlight=False, markup=False, emoji=False)

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterable[Segment]:
        """Escapes text before `rich` wraps it. Escaping lengthens the text, so doing it later would cut off the end."""
        if isinstance(renderable, str):
            renderable = escape_lines(renderable)
        elif isinstance(renderable, Text) and escape_lines(renderable.plain) != renderable.plain:
            pieces = [(escape_lines(segment.text), segment.style) for segment in renderable.render(self)]
            renderable = renderable.blank_copy().append_tokens(pieces)
        return super().render(renderable, options)
