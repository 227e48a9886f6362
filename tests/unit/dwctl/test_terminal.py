"""dwctl on terminals that are narrow, resized or without colours; interrupted; and in a pipe that closes."""

import io
import os
import pty
import signal
import subprocess
import sys
import termios
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TextIO

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from rich.console import Console

from dwctl.live_view import show
from dwctl.output import Output
from dwctl.tables import Column, lay_out_table, table
from dwd.base.terminal import display_width
from tests.support.cli.scripted_node import Node, Ran
from tests.support.sampling import examples

Dwctl = Callable[..., Ran]
DWCTL = [sys.executable, "-m", "dwctl.main"]
NODES = table(
    "nodes",
    ("node", Column(name="state", is_state=True), Column(name="address", rank=1)),
    [("n1", "down", "a-rather-long-name.example.com:7400")],
)


@pytest.fixture
def terminal(monkeypatch: pytest.MonkeyPatch) -> Iterator[tuple[int, TextIO]]:
    """The side that reads a real terminal, and the side that writes."""
    monkeypatch.setenv("TERM", "xterm")
    outer, inner = pty.openpty()
    with os.fdopen(inner, "w") as stream:
        yield outer, stream
    os.close(outer)


def read_until(descriptor: int, end: str) -> str:
    seen = b""
    while end.encode() not in seen:
        seen += os.read(descriptor, 4096)
    return seen.decode()


def drawn(terminal: tuple[int, TextIO], columns: int) -> str:
    outer, stream = terminal
    termios.tcsetwinsize(outer, (24, columns))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sys, "stdout", stream)
        Output().table(NODES, {})
        Output().print_result({}, "end")
    return read_until(outer, "end")


def test_a_table_follows_the_terminal_when_it_is_resized(terminal: tuple[int, TextIO]) -> None:
    assert ["address" in drawn(terminal, columns) for columns in (200, 30, 0)] == [True, False, True]


def test_states_are_coloured_unless_no_color_is_set(
    terminal: tuple[int, TextIO], monkeypatch: pytest.MonkeyPatch
) -> None:
    assert "\x1b[31mdown" in drawn(terminal, 80)
    monkeypatch.setenv("NO_COLOR", "1")
    assert "\x1b" not in drawn(terminal, 80)


@settings(max_examples=examples(40))
@given(st.lists(st.text("ab 語", max_size=60), min_size=4, max_size=4), st.integers(20, 120))
def test_no_line_is_too_wide_and_no_cell_that_must_stay_is_cut(cells: list[str], width: int) -> None:
    made = table("t", ("1", Column(name="2", is_number=True), "3", "4"), [cells])
    lines = ["".join(text for text, _ in line) for line in lay_out_table(made, width)]
    assert max(map(display_width, lines)) <= width
    assert [sum(line.count(one) for line in lines) for one in "ab語"] == ["".join(cells).count(one) for one in "ab語"]


def test_a_live_page_is_drawn_anew_when_the_terminal_is_resized() -> None:
    screen = io.StringIO()
    console = Console(file=screen, force_terminal=True, width=80, height=24, _environ={"TERM": "xterm"})

    def answers() -> Iterator[str]:
        yield "first"
        yield "second"
        console.width = 40
        yield "third"

    show(console, answers(), lambda text, _height: text)
    before, after = screen.getvalue().split("\x1b[2J")
    assert ("second" in before, "third" in after) == (True, True)


@pytest.mark.parametrize(
    ("words", "prompt"),
    [("bucket delete photos", "to continue:"), ("context login h:1 --authority a --out o", "Secret:")],
)
def test_ctrl_c_at_a_prompt_ends_without_a_traceback(terminal: tuple[int, TextIO], words: str, prompt: str) -> None:
    outer, stream = terminal
    asking = subprocess.Popen(
        [*DWCTL, *words.split()],
        stdin=stream,
        stdout=stream,
        stderr=stream,
        start_new_session=True,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # noqa: PLW1509 - a shell's `&` ignores it
    )
    read_until(outer, prompt)
    asking.send_signal(signal.SIGINT)
    assert asking.wait(60) == 130
    stream.write("end\n")
    stream.flush()
    assert "Traceback" not in read_until(outer, "end")


def test_ctrl_c_at_a_question_says_that_nothing_was_done(
    dwctl: Dwctl, node: Node, person: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupt() -> str:
        raise KeyboardInterrupt

    monkeypatch.setattr("sys.stdin.readline", interrupt)
    ran = dwctl("user", "delete", "ann")
    assert (ran.code, node.asked, ran.err.splitlines()[-1]) == (130, [], "nothing was changed")


def test_a_closed_pipe_ends_dwctl_in_silence(home: Path) -> None:
    reading, writing = os.pipe()
    os.close(reading)
    done = subprocess.run([*DWCTL, "context", "list"], stdout=writing, stderr=subprocess.PIPE, check=False)
    os.close(writing)
    assert (done.returncode, done.stderr) == (141, b"")
