"""Every parameter of every verb is given values that it cannot use, and none ends in a traceback."""

import os
import re
import shlex
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path
from typing import Any

import pytest

from dwctl.cmdline import spellings, tree
from dwd.base.errors import DwError
from tests.support.cli.bad_values import Crashes, bad_values, outside, stay_inside, write_files
from tests.support.cli.lines import Line, lines
from tests.support.cli.scripted_node import Node
from tests.support.cli.stage import examples, play, root, staged, verbs


def _with(verb: str, words: list[str], parameter: Any, value: str) -> list[str]:
    """Returns the line with that value in place of the parameter's own."""
    if parameter.opts[0].startswith("-"):
        return [*words, parameter.opts[0], value]
    found = tree.resolve_command(root(), words)
    valued = {name for one in found.command.params if not getattr(one, "is_flag", True) for name in one.opts}
    options, arguments, rest = [], [], iter(found.rest)
    for word in rest:
        if word.startswith("-") and word != "-":
            options += [word, next(rest)] if word in valued else [word]
        else:
            arguments.append(word)
    place = [one for one in found.command.params if not one.opts[0].startswith("-")].index(parameter)
    arguments += ["main"] * (place + 1 - len(arguments))
    arguments[place] = value
    return [*verb.split(), *options, "--", *arguments]


def _parameters() -> Iterator[tuple[str, Line, Any]]:
    """Yields each parameter with a line that works. One that all verbs share is yielded once."""
    known, shared = {line.verb: line for line in reversed(lines())}, set()
    for verb, command in verbs().items():
        line = known.get(verb) or Line(shlex.join(examples(verb)[0]), {"DrillReportFile.content": outside})
        for one in command.params:
            if not getattr(one, "is_flag", False) and one.name not in shared:
                shared |= {one.name} if one.name == "context" or one.name.startswith("shared_") else set()
                yield verb, line, one


@pytest.mark.parametrize(
    "thorough", [pytest.param(False, marks=pytest.mark.slow), pytest.param(True, marks=pytest.mark.campaign)]
)
def test_no_value_of_any_parameter_ends_in_a_traceback(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, thorough: bool
) -> None:
    stay_inside(monkeypatch, tmp_path)
    crashes = Crashes()
    for verb, group in groupby(_parameters(), key=lambda one: one[0]):
        write_files(folder := tmp_path / verb)
        with staged(folder):
            for _, line, parameter in group:
                if thorough:  # the last parameter may have written over them
                    write_files(folder)
                words = [re.sub(r"^(/|~|\.\.)+", "./", word) for word in line.words]  # nothing outside is touched
                for value in bad_values(parameter, thorough=thorough):
                    with crashes.noting(f"{verb} {parameter.opts[0]}", value):
                        play(_with(verb, words, parameter, value), line.node())
    crashes.require_none(tried_min=900)


@pytest.mark.slow
def test_every_row_of_the_spellings_names_a_parameter() -> None:
    known = {(verb, one.opts[0]) for verb, command in verbs().items() for one in command.params}
    assert spellings.BY_VERB.keys() <= known
    assert spellings.BY_NAME.keys() <= {name for _, name in known}


@pytest.mark.parametrize(
    ("line", "sent"),
    [
        ("token create ci --role Reader --days 2w --output JSON", "days: 14"),
        ("layout auto FALSE", 'value: "off"'),
        ("audit query --outcome Refused", 'outcome: "refused"'),
        ("events --since 2020-03-01", "since_unix_ms: 1583020800000"),
        ("audit query --until 2020-03-01T00:00:00.0006", "until_unix_ms: 1583020800001"),
        ("restore main --at 2020-03-01T00:00:00.0006 --yes", "2020-03-01T00:00:00.000Z"),
        ("restore main --at 2020-03-01 --yes", "2020-03-01T00:00:00.000Z"),
        ("failover node n1 --drain 1m30s --yes", '"90s"'),
    ],
)
def test_value_is_sent_as_earlier_releases_read_it(dwctl: Any, node: Node, line: str, sent: str) -> None:
    node.answers = defaultdict(lambda: DwError("test.stop", "the request has arrived"))
    dwctl(*line.split())
    assert sent in str(node.asked[0][1])


def test_nothing_is_sent_when_a_secret_is_empty(dwctl: Any, node: Node, tmp_path: Path) -> None:
    (file := tmp_path / "secret").write_text("\r\n", "utf-16")
    ran = dwctl("alert", "channels", "add", "hook", "webhook", "--secret-file", str(file))
    assert (ran.code, node.asked, "empty" in ran.err) == (2, [], True)


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("alert channels add hook webhook --secret-file", "alert.channel"),
        ("alert channels add hook webhook --url-file", "alert.channel"),
        ("security siem add logs syslog tls://127.0.0.1:1 --secret-file", "siem.bad_sink"),
        ("remote add far --endpoint https://127.0.0.1:1 --secret-file", "remote.keys"),
        ("region join --yes --token-file", "remote.secret_file"),
        ("audit verify --key", "audit.key"),
        ("restore main --yes --plan", "dwctl.usage"),
        ("layout apply --yes --plan", "dwctl.usage"),
    ],
)
def test_nothing_is_sent_when_a_shell_variable_is_unset(
    dwctl: Any, node: Node, monkeypatch: pytest.MonkeyPatch, line: str, code: str
) -> None:
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "other")
    node.answers = defaultdict(lambda: DwError("test.stop", "the request has arrived"))
    ran = dwctl(*line.split(), "", "--json")
    assert code in ran.out + ran.err
    assert not node.asked


@pytest.mark.parametrize(
    "line", ["restore main --yes --at", "alert silence add node=n1 --for 1h --from", "drill run restore --yes --at"]
)
def test_time_without_a_zone_is_explained_before_anything_is_sent(dwctl: Any, node: Node, line: str) -> None:
    node.answers = defaultdict(lambda: DwError("test.stop", "the request has arrived"))
    assert "is interpreted as 2020-03-01T22:00:00.000Z" in dwctl(*line.split(), "2020-03-01 22:00").err
    assert "time zone" not in dwctl(*line.split(), "2h").err
    assert "is interpreted as" not in dwctl(*line.split(), "2020-03-01T22:00+01:00").err


@pytest.mark.parametrize("line", ["bucket rules set photos --schema", "alert channels add hook webhook --secret-file"])
def test_file_may_be_a_pipe(dwctl: Any, node: Node, line: str) -> None:
    node.answers = defaultdict(lambda: DwError("test.stop", "the request has arrived"))
    reading, writing = os.pipe()
    os.write(writing, "through a pipe\r\n".encode("utf-16"))
    os.close(writing)
    dwctl(*line.split(), f"/dev/fd/{reading}")
    os.close(reading)
    assert "through a pipe" in str(node.asked)


@pytest.mark.slow
def test_parsers_are_not_imported_when_a_verb_has_no_such_value() -> None:
    script = "import sys, dwctl.main, dwctl.jobs, dwctl.cmdline.tree; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True).stdout.split()
    assert not {"dwd.base.quantities", "dwctl.credentials"} & set(loaded)
