"""Reads through dwctl what a cluster says that it would survive, and puts such a claim to the test."""

from __future__ import annotations

import shlex
import shutil
from dataclasses import dataclass, replace

from tests.claims.hosts import METADATA_DISK, FalseClaim, Shape
from tests.support.daemons.harness import clock, run, until

EXIT_CODES = {"serves": 0, "recoverable": 10, "unknown": 11, "lost": 12}
SURVIVED = ("serves", "recoverable")
RECOVER = "dwctl cluster recover plan"
RECOVER_SECONDS = 90.0
COPY_LOSS_SECONDS = 5.0
"""The changes that `dwd restore-metadata` is allowed to lose."""


@dataclass(frozen=True)
class Question:
    """What is lost: nodes by name, a zone, devices by ID, and the metadata disks of nodes."""

    nodes: tuple = ()
    zone: str = ""
    devices: tuple = ()
    metadata_disks: tuple = ()

    def list_arguments(self):
        options = (("--node", self.nodes), ("--device", self.devices), ("--metadata-disk", self.metadata_disks))
        zone = ("--zone", self.zone) if self.zone else ()
        return (*zone, *(word for option, values in options for value in values for word in (option, value)))

    def list_nodes(self, site):
        return [host.name for host in site.list_running() if host.name in self.nodes or host.shape.zone == self.zone]

    def list_disks(self, places):
        return {*(places[device] for device in self.devices), *((name, METADATA_DISK) for name in self.metadata_disks)}


@dataclass(frozen=True)
class Claim:
    question: Question
    outcome: str
    reads_continue: bool = False
    commands: tuple = ()
    reason: str = ""

    def __str__(self):
        return f"without {' '.join(self.question.list_arguments())}: {self.outcome} {self.reason}".rstrip()


def ask(site, question):
    """Returns what the cluster claims about a loss."""
    ran = until("dwctl answers", lambda: (r := site.dwctl("what-if", *question.list_arguments())).code != 5 and r)
    if ran.code == 2 and site.source is not None:
        return ask_without_what_if(site, question)
    assert ran.out, ran.err
    verdict = ran.json["verdict"]
    assert ran.code == EXIT_CODES[verdict["outcome"]], ran
    return Claim(question, verdict["outcome"], verdict["reads_continue"], tuple(verdict["commands"]), verdict["reason"])


def ask_without_what_if(site, question):
    """Reads the claim of a release before 1.4 from `topology tree`, and from what `status` says of the blocks."""
    names = [*question.nodes, *question.devices, *filter(None, [question.zone])]
    if question.metadata_disks or (question.zone and len(names) > 1):
        return Claim(question, "unknown")
    domains = site.dwctl("topology", "tree").good().json["domains"]
    cost = next(domain["if_lost"] for domain in domains if domain["name"] == names[0])
    if len(names) == 1 and not cost["unreadable"] and not cost["groups_stopped"]:
        return Claim(question, "serves", reads_continue=True, reason="(topology tree: safe)")
    stored = site.read_status()["redundancy"].get("stored") or {}
    if not question.devices and len(question.list_nodes(site)) <= (stored.get("node_failures_tolerated") or 0):
        return Claim(question, "recoverable", commands=(RECOVER,), reason="(status: all blocks survive)")
    return Claim(question, "unknown")


def add_status_claim(site, claim):
    """Returns the claim, or that of `status` about any single node or disk if it promises more."""
    question = claim.question
    level = "node" if question.nodes else "zone" if question.zone else "disk"
    if len(question.list_arguments()) == 2 and claim.outcome != "serves":
        for worst in site.read_status().get("if_lost", ()):
            if worst["level"] == level and worst["verdict"]["outcome"] == "serves":
                return replace(claim, outcome="serves", commands=(), reason="(status)")
    return claim


def prove(site, claim, places):
    """Destroys what the claim says may be lost, runs its commands, and reads and writes. Raises FalseClaim."""
    site.report(f"destroying, because the claim is: {claim}")
    site.destroy(claim.question.list_nodes(site), claim.question.list_disks(places))
    if any("restore-metadata" in command for command in claim.commands):
        oldest = clock.monotonic() - COPY_LOSS_SECONDS
        site.objects = {target: stored for target, stored in site.objects.items() if stored[1] < oldest}
    if claim.reads_continue:
        site.read_all()
    for command in claim.commands:
        site.report(f"$ {command}")
        run_command(site, command, claim, places)
    site.write()
    site.read_all()


def run_command(site, command, claim, places):
    program, *words = shlex.split(command, comments=True)
    if program == "dwd":
        host = site.hosts[command.rpartition("# on ")[2]]
        site.replace_metadata_disk(host)
        require_success(command, host.dwd(*words))
        host.start()
    elif command.startswith(RECOVER):
        recover(site)
    elif words == ["help", "reinstall-one-of-several-nodes"]:
        require_success(command, run("dwctl.main", *words))
        reinstall(site, site.hosts[command.rpartition("# for ")[2]], places)
    elif words == ["node", "join-token"]:
        add_replacements(site, claim, words)
    else:
        resume_repair(site)
        ran = until(command, lambda: (r := site.dwctl(*words, "--yes", "--timeout", "170s")).code != 5 and r)
        require_success(command, ran)


def recover(site):
    def plan_and_apply():
        plan = site.dwctl("cluster", "recover", "plan").good().json
        assert plan["groups"], "no group has lost its quorum"
        return site.dwctl("cluster", "recover", "apply", "--hash", plan["hash"], "--yes").good()

    try:
        until("the cluster is recovered", plan_and_apply, seconds=RECOVER_SECONDS)
    except AssertionError as error:
        raise FalseClaim(str(error)) from error


def reinstall(site, host, places):
    """Follows the how-to: the machine joins under a new name with its data disks, and the old node is removed."""
    former = host.name
    site.replace_metadata_disk(host)
    shutil.rmtree(host.identity, ignore_errors=True)
    host.config.write_text(host.config.read_text().replace(f'name = "{former}"', f'name = "{former}b"'))
    require_success("wait", site.dwctl("wait", f"node/{former}=down"))
    token = site.dwctl("node", "join-token").good().json["token"]
    require_success("dwd join", host.dwd("join", "-", stdin=f"{token}\n"))
    host.start()
    intact = sum(name == former and disk != METADATA_DISK for name, disk in places.values())
    until("the disks are back", lambda: sum(name == former for name, _ in site.map_devices().values()) >= intact)
    resume_repair(site)
    require_success("node remove", site.dwctl("node", "remove", former, "--force", "--yes", "--no-wait"))


def add_replacements(site, claim, token_command):
    """Adds a node like each one that is gone or has lost a disk, or like any one if the disks are full."""
    names = {host.name for host in site.hosts.values() if not host.is_running()}
    working = [name for name, _ in site.map_devices().values()]
    names |= {host.name for host in site.list_running() if working.count(host.name) < len(host.device_paths)}
    shapes = [site.hosts[name].shape for name in sorted(names or ["n1"])]
    site.report(f"adding {len(shapes)} nodes after: {claim.reason}")
    site.add_hosts(
        [Shape(s.zone, (384,) * len(s.devices), tuple(range(1, len(s.devices) + 1))) for s in shapes], token_command
    )


def resume_repair(site):
    ran = site.dwctl("worker", "set", "blocks.repair", "--resume")
    assert ran.code == 0 or "worker.not_everywhere" in ran.err, ran.err  # dead nodes do not respond


def require_success(command, ran):
    if ran.code:
        raise FalseClaim(f"`{command}` exits with {ran.code}: {ran.err[-1500:]}")
