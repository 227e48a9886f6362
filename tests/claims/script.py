"""Runs printed commands as an operator would: in their order, once each, to their end, on machines that still exist.

The operator confirms when asked, does what a comment says, and uses the paths of docs/install.md#install.
"""

import re
import shlex
import shutil
import subprocess
from itertools import pairwise

from tests.claims.hosts import METADATA_DISK, FalseClaim, Shape
from tests.support.daemons.harness import dwd, until

CONFIG = "/etc/dwd/dwd.toml"
IF_LOST = "if your operator directory is lost"
WITH_EMPTY_DISK = "with an empty disk in place of the dead one"
REGAIN_ACCESS = (
    f"dwd operator-issue spare --role admin --out spare --config {CONFIG} # on {{name}}",
    "dwctl context use spare # on {name}",
)
"""What docs/encryption.md#certificates tells an operator to do while the cluster serves."""


class Script:
    """`places` are the node name and disk number of each device that worked before the loss."""

    def __init__(self, site, places=None):
        self.site, self.places = site, places or {}

    def run(self, commands):
        """Raises FalseClaim if a command cannot be run, fails, or does not end."""
        skips_access = self.site.can_operate() and self.site.heeds_conditions
        for command in commands:
            if skips_access and IF_LOST in command:
                continue
            try:
                self.run_command(command)
            except subprocess.TimeoutExpired as error:
                raise FalseClaim(f"`{command}` does not end within {error.timeout:.0f} s") from error

    def regain_access(self):
        if not self.site.can_operate():
            self.run([command.format(name=self.site.list_running()[0].name) for command in REGAIN_ACCESS])

    def run_command(self, command):
        self.site.report(f"$ {command}")
        host = self.find_host(command)
        if WITH_EMPTY_DISK in command:
            self.site.replace_metadata_disk(host)
        match [expand_path(*pair, host) for pair in pairwise(("", *shlex.split(command, comments=True)))]:
            case ["dwd", *words]:
                require_success(command, dwd(*words, source=self.site.source))
            case ["systemctl", "start", "dwd"]:
                host.launch()  # systemctl returns before the node serves
            case ["dwctl", "context", "use", path]:
                require_success(command, host.run_dwctl("context", "use", path))
                self.site.operator_host = host
            case ["dwctl", "help", "reinstall-one-of-several-nodes" as topic]:
                self.run_dwctl("help", topic)
                self.reinstall(self.site.hosts[command.rpartition("# for ")[2]])
            case ["dwctl", "cluster", "recover", "plan"]:
                self.recover()
            case ["dwctl", "node", "join-token"]:
                self.add_replacements()
            case ["dwctl", *words]:
                self.run_dwctl(*words)
            case _:
                raise FalseClaim(f"`{command}` is no command of dwd")

    def find_host(self, command):
        """Returns the machine that the command's comment names, or else the operator's."""
        named = re.search(r"# on (\w+)", command)
        host = self.site.hosts[named[1]] if named else self.site.operator_host
        if named and not host.is_on:
            raise FalseClaim(f"`{command}` needs {host.name}, which is gone")
        return host

    def run_dwctl(self, *words):
        command = shlex.join(("dwctl", *words))
        if not self.site.can_operate():
            raise FalseClaim(f"nobody can run `{command}`: the operator's directory is gone with its machine")
        if words[:2] in {("node", "remove"), ("device", "retire")}:
            self.site.resume_repair()
        ran = self.site.operator_host.run_dwctl(*words)
        if ran.code and "pass --yes to confirm" in ran.err:
            ran = self.site.operator_host.run_dwctl(*words, "--yes")
        require_success(command, ran)
        return ran

    def recover(self):
        plan = self.run_dwctl("cluster", "recover", "plan")
        if not (printed := re.search(r"run: (dwctl .*)", plan.err)):
            raise FalseClaim(f"the recovery plan prints no command: {plan.err}")
        self.run_command(printed[1])

    def create_token(self):
        return self.run_dwctl("node", "join-token").out.strip()

    def reinstall(self, host):
        """Follows the how-to: the machine joins under a new name with its data disks, and the old node is removed."""
        site, former = self.site, host.name
        site.replace_metadata_disk(host)
        shutil.rmtree(host.identity, ignore_errors=True)
        host.config.write_text(host.config.read_text().replace(f'name = "{former}"', f'name = "{former}b"'))
        self.run_dwctl("wait", f"node/{former}=down")
        require_success("dwd join", host.dwd("join", "-", stdin=f"{self.create_token()}\n"))
        host.start()
        intact = sum(name == former and disk != METADATA_DISK for name, disk in self.places.values())
        until("the disks are back", lambda: sum(name == former for name, _ in site.map_devices().values()) >= intact)
        self.run_command(f"dwctl node remove {former} --force")

    def add_replacements(self):
        """Adds a node like each one that is gone or has lost a disk, or like any one if the disks are full."""
        site = self.site
        names = {host.name for host in site.hosts.values() if not host.is_running()}
        working = [name for name, _ in site.map_devices().values()]
        names |= {host.name for host in site.list_running() if working.count(host.name) < len(host.device_paths)}
        shapes = [site.hosts[name].shape for name in sorted(names or ["n1"])]
        counts = [(shape.zone, max(1, len(shape.devices))) for shape in shapes]
        site.report(f"adding {len(shapes)} nodes")
        site.add_hosts([Shape(zone, (384,) * n, tuple(range(1, n + 1))) for zone, n in counts], self.create_token)


def expand_path(previous, word, host):
    """Returns the word, or where it is on this machine if it is a path. Commands run in root's home directory."""
    if word == CONFIG:
        return str(host.config)
    return str(host.home / word) if previous in {"--out", "use"} else word


def require_success(command, ran):
    if ran.code:
        raise FalseClaim(f"`{command}` exits with {ran.code}: {ran.err[-1500:]}")
