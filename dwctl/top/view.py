"""Holds the view state of `dwctl top` and handles key presses."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from dwctl.top.panels import Panel, Row

FILTER_CHARS_MAX = 64
PAGE_ROWS = 10
FAR = 1 << 30
MOVES = {"up": -1, "k": -1, "down": 1, "j": 1, "page up": -PAGE_ROWS, "page down": PAGE_ROWS, "home": -FAR, "end": FAR}
KEYS = (
    ("tab, 1 to 6", "Select a panel."),
    ("↑ ↓, j k", "Select a row, or scroll an open one. Page keys, Home and End move further."),
    ("enter", "Open or close the row."),
    ("← →, s", "Sort by another column."),
    ("r", "Reverse the sort order."),
    ("/", "Filter the rows of all panels by text."),
    ("z", "Toggle full screen for the panel."),
    ("esc", "Go back: close the row, clear the filter, show all panels."),
    ("q", "Quit."),
)


@dataclass(slots=True, kw_only=True)
class View:
    """The selection, sort order and filter. The cursor stores `Row.key`, so it follows the row when rows move."""

    focus: int = 0
    cursor: dict[str, str] = field(default_factory=dict)
    order: dict[str, tuple[int, bool]] = field(default_factory=dict)
    """Maps a panel's name to the index of its sort column, and whether the default sort direction is reversed."""
    wanted: str = ""
    typing: bool = False
    zoomed: bool = False
    opened: bool = False
    helping: bool = False
    scrolled: int = 0
    """How many lines of the row details or the help have been scrolled off the top of the screen."""
    done: bool = False

    def sort_order(self, panel: Panel) -> tuple[int, bool]:
        """Returns the sort column and whether the order is descending. By default, numbers descend and text ascends."""
        column, flipped = self.order.get(panel.name, (panel.order, False))
        return column, panel.columns[column].is_number != flipped

    def rows(self, panel: Panel) -> list[Row]:
        """Returns the rows that pass the filter, in order."""
        column, descending = self.sort_order(panel)
        wanted = self.wanted.casefold()
        matches = (row for row in panel.rows if not wanted or any(wanted in cell.text.casefold() for cell in row.cells))
        return sorted(matches, key=lambda row: row.cells[column].sort_key, reverse=descending)

    def cursor_position(self, panel: Panel, rows: Sequence[Row]) -> int:
        key = self.cursor.get(panel.name)
        return next((number for number, row in enumerate(rows) if row.key == key), 0)

    def handle_key(self, key: str, panels: Sequence[Panel]) -> None:
        if self.typing:
            self._edit_filter(key)
        elif key == "q":
            self.done = True
        elif not (self.opened or self.helping):
            self._navigate(key, panels)
        elif key in MOVES:
            self.scrolled = max(0, self.scrolled + MOVES[key])
        elif key in {"enter", "escape", "?"}:
            self.opened = self.helping = False

    def _edit_filter(self, key: str) -> None:
        if key in {"enter", "escape"}:
            self.typing, self.wanted = False, self.wanted if key == "enter" else ""
        elif key == "backspace":
            self.wanted = self.wanted[:-1]
        elif len(key) == 1 and key.isprintable():
            self.wanted = (self.wanted + key)[:FILTER_CHARS_MAX]

    def _navigate(self, key: str, panels: Sequence[Panel]) -> None:
        panel = panels[self.focus]
        column, flipped = self.order.get(panel.name, (panel.order, False))
        match key:
            case "tab" | "back tab":
                self.focus = (self.focus + (1 if key == "tab" else -1)) % len(panels)
            case "s" | "right" | "left":
                self.order[panel.name] = ((column + (-1 if key == "left" else 1)) % len(panel.columns), False)
            case "r":
                self.order[panel.name] = (column, not flipped)
            case "/":
                self.typing = True
            case "z":
                self.zoomed = not self.zoomed
            case "?":
                self.helping, self.scrolled = True, 0
            case "escape":
                self.zoomed, self.wanted = self.zoomed and bool(self.wanted), ""
            case _ if key in map(str, range(1, len(panels) + 1)):
                self.focus = int(key) - 1
            case _:
                self._select_row(key, panel)

    def _select_row(self, key: str, panel: Panel) -> None:
        if (key in MOVES or key == "enter") and (rows := self.rows(panel)):
            position = self.cursor_position(panel, rows) + MOVES.get(key, 0)
            self.cursor[panel.name] = rows[max(0, min(len(rows) - 1, position))].key
            self.opened, self.scrolled = key == "enter", 0
