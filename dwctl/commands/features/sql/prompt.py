"""Provides the interactive SQL prompt, with line editing and history."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from dwctl.context import state_home
from dwctl.output import Output
from dwd.base.errors import DwError

HISTORY_MAX = 1_000
_QUIT = frozenset({"\\q", "quit", "exit"})


def run_sql_prompt(run: Callable[[str], None], sink: Output) -> None:
    """Reads and runs queries until the user exits. A failed or canceled query does not end the session."""
    sink.note("End each query with a semicolon. Type SHOW TABLES; to list tables. Press Ctrl-D to exit.")
    with _enable_line_editing():
        while (text := _read_query(sink)) is not None:
            try:
                with suppress(KeyboardInterrupt):
                    run(text)
            except DwError as error:
                sink.error(error)


@contextmanager
def _enable_line_editing() -> Iterator[None]:
    """Enables readline, loads the query history, and saves the history on exit.

    Does nothing if Python was built without readline.
    """
    try:
        import readline
    except ImportError:
        yield
        return
    history = state_home() / "sql_history"
    readline.set_history_length(HISTORY_MAX)
    with suppress(OSError):  # the prompt works without its history
        history.parent.mkdir(parents=True, exist_ok=True)
        history.touch(mode=0o600)  # queries may hold secrets
        readline.read_history_file(history)
    try:
        yield
    finally:
        with suppress(OSError):
            readline.write_history_file(history)


def _read_query(sink: Output) -> str | None:
    """Reads lines until one ends in a semicolon. Returns None if the user exits. Ctrl-C discards the input."""
    lines: list[str] = []
    while not (lines and lines[-1].rstrip().endswith(";")):
        try:
            line = input("  -> " if lines else "sql> ")
        except KeyboardInterrupt:
            lines.clear()
            sink.note("")
            continue
        except EOFError:
            sink.note("")
            return None
        if not lines and line.strip(" ;").lower() in _QUIT:
            return None
        if not lines and line.startswith("\\"):
            sink.note(
                "psql commands are not supported. Use SHOW TABLES; to list tables, and DESCRIBE NAME; to list columns."
            )
        elif lines or line.strip():
            lines.append(line)
    return "\n".join(lines)
