"""A reader of the documentation who types its `console` blocks, and the machines that the pages speak of.

A prompt like `n2$` names a machine. Each machine is a directory with a loopback address of its own, and the pages'
paths and addresses are turned into those. `systemctl` is played here. All else runs as it is written.
"""

import os
import re
import subprocess
import textwrap
import tomllib
from collections import deque
from dataclasses import dataclass, replace
from pathlib import Path

from dwctl import manual
from dwctl.dev.cluster import has_started
from perf.harness.shell import Shell
from tests.support.daemons.harness import Daemon, until

NETWORK = f"127.{1 + os.getpid() // 256 % 254}.{os.getpid() % 256}."
"""The pages name fixed ports, so each process has addresses of its own."""
CONFIG = "/etc/dwd/dwd.toml"
SETTINGS = """
[node]
name = "n{number}"
zone = "z{number}"

[listen]
grpc = "10.0.0.{number}:7400"
s3 = "10.0.0.{number}:7480"
admin = "10.0.0.{number}:7490"
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """A command, and what the page shows of its output. `…` there stands for anything."""

    machine: str
    command: str
    shown: str = ""


def blocks(page: str, language: str) -> list[str]:
    text = manual.read_markdown(manual.resolve_topic(page))
    found = re.findall(rf"^ *```{language}\n(.*?)^ *```$", text, re.MULTILINE | re.DOTALL)
    return [textwrap.dedent(block) for block in found]


def steps(page: str) -> list[Step]:
    found: list[Step] = []
    for line in "".join(blocks(page, "console")).splitlines():
        if prompt := re.fullmatch(r"(\w*)\$ (.*)", line):
            found.append(Step(machine=prompt[1], command=prompt[2]))
        elif _is_whole(found[-1].command):
            found[-1] = replace(found[-1], shown=f"{found[-1].shown}\n{line}".lstrip("\n"))
        else:
            found[-1] = replace(found[-1], command=f"{found[-1].command}\n{line}")
    return found


def _is_whole(command: str) -> bool:
    if command.endswith("\\"):
        return False
    return not subprocess.run(["bash", "-nc", command], capture_output=True, check=False).stderr


class Machines:
    """The operator's machine has no name."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.daemons: dict[str, Daemon] = {}
        self._shells: dict[str, Shell] = {}

    def close(self) -> None:
        for shell in self._shells.values():
            shell.close()
        for daemon in self.daemons.values():
            daemon.__exit__()

    def path(self, machine: str, path: str) -> Path:
        return Path(self._turned(machine, path))

    def configure(self, machine: str, settings: str) -> None:
        """Adds to the machine's settings. A new file also says where its data is, which a real machine need not."""
        file = self.path(machine, CONFIG)
        if not file.exists():
            file.parent.mkdir(parents=True)
            self.path(machine, "/var/lib/dwd").mkdir(parents=True)
            places = '[node]\ndata_dir = "/var/lib/dwd/data"\nidentity_dir = "/var/lib/dwd/identity"\n'
            settings = settings.replace("[node]\n", places) + "\n[blocks]\nlayout_settle_seconds = 0.5\n"
            settings += "[gateway]\nworkers = 0\n"
        with file.open("a") as stream:
            stream.write("\n" + self._turned(machine, settings))

    def found(self, nodes: int) -> None:
        """Installs a cluster as the installation page says."""
        self.configure("n1", SETTINGS.format(number=1))
        self.run(f"dwd init --config {CONFIG} --operator-dir {self.root}/operator", "n1")
        self.run("systemctl start dwd", "n1")
        self.run("dwctl context use operator")
        for number in range(2, nodes + 1):
            self.add(number)

    def add(self, number: int) -> None:
        self.configure(f"n{number}", SETTINGS.format(number=number))
        self.run(f"dwctl node join-token | dwd join - --config {CONFIG}", f"n{number}")
        self.run("systemctl start dwd", f"n{number}")

    def run(self, command: str, machine: str = "") -> str:
        """Returns what the command printed. Raises AssertionError where it fails."""
        if command.startswith("systemctl "):
            self._systemctl(command.split()[1], machine)
            return ""
        if machine not in self._shells:
            self._shells[machine] = Shell(self.root, {"XDG_CONFIG_HOME": str(self.root / "home")}, columns=400)
        typed = self._shells[machine].type(self._turned(machine, command), seconds=600)  # a disposal takes minutes
        print(f"{machine}$ {command}\n{typed.text}")  # noqa: T201 - pytest shows it when the test fails
        assert typed.code == 0, f"{machine}$ {command}\n{typed.text}"
        return typed.text

    def _systemctl(self, verb: str, machine: str) -> None:
        assert verb in {"start", "stop", "restart", "enable", "disable"}
        if verb in {"stop", "restart", "disable"}:
            self.daemons.pop(machine).end()
        if verb in {"start", "restart", "enable"}:
            config = self.path(machine, CONFIG)
            self.daemons[machine] = Daemon(config, self.root / machine / "dwd.log")
            admin = tomllib.loads(config.read_text())["listen"]["admin"]
            until(f"{machine} has started", lambda: has_started(admin))

    def _turned(self, machine: str, text: str) -> str:
        text = re.sub(r"(?<![\w/])/(?=etc/dwd|var/lib/dwd|srv/)", f"{self.root}/{machine}/", text)
        text = re.sub(r"\b(10\.0\.0\.|127\.0\.0\.(?=1[\d$]))", NETWORK, text)
        return re.sub(r"(?<=-o )dwd|(?<=chown )dwd", str(os.getuid()), text.replace("sudo -u dwd ", ""))


class Reader:
    """Goes through one topic of `dwctl help`. `values` are what the reader puts in place of the page's examples."""

    def __init__(self, machines: Machines, page: str) -> None:
        self.values: dict[str, str] = {}
        self._machines, self._page = machines, page
        self._left = deque(steps(page))
        assert self._left, f"{page} has no commands"

    @property
    def settings(self) -> str:
        return "\n".join(blocks(self._page, "toml"))

    def skip_to(self, first: str) -> None:
        while first not in self._left[0].command:
            self._left.popleft()

    def through(self, last: str = "") -> str:
        """Types commands up to the next that holds `last`, or else all that are left. Returns the last output."""
        while True:
            step = self._left.popleft()
            command = step.command
            for example, value in self.values.items():
                command = command.replace(example, value)
            text = self._machines.run(command, step.machine)
            assert re.search(".*".join(map(re.escape, step.shown.split("…"))), text, re.DOTALL), (step, text)
            if last in step.command if last else not self._left:
                return text
