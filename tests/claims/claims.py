"""Reads through dwctl what a cluster says that it would survive, and puts such a claim to the test."""

from dataclasses import dataclass, replace

from tests.claims.hosts import METADATA_DISK
from tests.claims.script import WITH_EMPTY_DISK, Script
from tests.support.daemons.harness import clock, until

EXIT_CODES = {"serves": 0, "recoverable": 10, "unknown": 11, "lost": 12}
SURVIVED = ("serves", "recoverable")
RECOVER = "dwctl cluster recover plan"
COPY_LOSS_SECONDS = 5.0
"""The changes that a restore from the metadata copy may lose, unless the cluster has one node."""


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
    site.keep_operator_elsewhere()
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
    if len(site.hosts) > 1 and any(WITH_EMPTY_DISK in command for command in claim.commands):
        oldest = clock.monotonic() - COPY_LOSS_SECONDS
        site.objects = {target: stored for target, stored in site.objects.items() if stored[1] < oldest}
    if claim.reads_continue:
        site.read_all()
    Script(site, places).run(claim.commands)
    site.write()
    site.read_all()
