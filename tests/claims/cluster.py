"""Draws one cluster and a short history from a seed, and tests what that cluster claims."""

import re
import time
from random import Random  # noqa: TID251 - seeded, in a test

from dwd.base.units import MIB
from dwd.blocks.devices.space import LOOK_SECONDS
from tests.claims.claims import SURVIVED, Question, add_status_claim, ask, prove
from tests.claims.hosts import DEAD_AFTER_SECONDS, METADATA_DISK, FalseClaim, Shape, Site
from tests.claims.script import Script
from tests.support.daemons.harness import clock, until

PROFILES = ("replica-2", "replica-3", "rs-2-1", "rs-2-2", "rs-3-2", "none")
STEPS = ("grow", "shrink", "dead disk", "unfinished repair", "node down", "split", "reboot", "take turns")
PAIR_STEPS = ("reboot", "take turns", "take turns", "grow", "dead disk", "split")
"""The steps of an installation with two data nodes, which has few failures to spare."""
INSTALLATIONS = {(1, 0): 3, (2, 0): 8, (2, 1): 3, (3, 0): 4, (4, 0): 1, (5, 0): 1}
"""How often each number of nodes with devices, and of arbiters, is drawn."""
QUESTIONS = 8
FULL_SHARE = 0.62
"""How full the fullest device of a full cluster is. Clients are refused from about 0.85."""
SETTLE_SECONDS = 120.0


def run_seed(seed, directory, source):
    """Returns the false claims of this seed's cluster. `source` is the tree to test, or None for this one."""
    site = Site(directory, source)
    try:
        Scenario(site, Random(seed)).run()
    except FalseClaim as error:
        return [str(error)]
    finally:
        site.close()
    return []


class Scenario:
    def __init__(self, site, random):
        self.site, self.random = site, random
        self.zones = random.choice(("a", "a", "ab", "abc"))
        ((self.data_nodes, self.arbiters),) = random.choices([*INSTALLATIONS], [*INSTALLATIONS.values()])
        self.has_defaults = site.has_default_timers = random.random() < 0.35
        self.shares_disks, self.is_full = random.random() < 0.25, random.random() < 0.2 and not self.has_defaults
        site.heeds_conditions = random.random() < 0.5
        self.profiles, self.is_settled = ["auto"], True

    def run(self):
        site, random = self.site, self.random
        shapes = [self.draw_shape(number) for number in range(self.data_nodes)]
        if site.source is None:  # releases before 1.5 have no arbiters
            shapes += [Shape(self.zones[-1], disks=(), devices=(), is_arbiter=True)] * self.arbiters
        site.report(f"cluster: {shapes}")
        site.add_hosts(shapes)
        self.wait_settled()
        self.create_buckets()
        site.write()
        if self.is_full:
            self.fill()
        for step in random.sample(PAIR_STEPS if self.data_nodes == 2 else STEPS, random.choice((0, 1, 1, 2))):
            self.take_step(step)
            Script(site).regain_access()
        if self.is_settled:
            self.wait_settled()
            self.check_promises()
        places = site.map_devices()
        claims = [ask(site, question) for question in self.draw_questions(places)]
        site.report("claims: " + "; ".join(map(str, claims)))
        if survived := [claim for claim in claims if claim.outcome in SURVIVED]:
            weights = [self.weigh(claim, places) for claim in survived]
            self.test_claim(random.choices(survived, weights)[0].question)

    def weigh(self, claim, places):
        """Returns a greater number for a bolder claim."""
        size = 2 * len(claim.question.list_nodes(self.site)) + len(claim.question.list_disks(places))
        return size * (3 if claim.commands else 1)

    def test_claim(self, question, *, only_if_serving=False):
        """Asks again just before the loss. Returns whether the cluster claimed to survive it."""
        site, places = self.site, self.site.map_devices()
        claim = ask(site, question)
        claim = claim if site.source else add_status_claim(site, claim)
        if claim.outcome not in (SURVIVED[:1] if only_if_serving else SURVIVED):
            return False
        prove(site, claim, places)
        if self.is_full and not only_if_serving:
            self.write_during_rebuild()
        return True

    # -- the cluster and its history -----------------------------------------------------------------------------

    def draw_shape(self, number):
        if self.has_defaults:
            return Shape(self.zones[number % len(self.zones)], disks=(), devices=())
        random, count = self.random, self.random.choice((1, 1, 2, 2, 3))
        disks = tuple(random.choice((160, 160, 224, 320)) for _ in range(count))
        devices = [random.randint(METADATA_DISK, count) if self.shares_disks else n for n in range(1, count + 1)]
        return Shape(self.zones[number % len(self.zones)], disks, tuple(devices), random.random() < 0.5)

    def create_buckets(self):
        site, other = self.site, self.random.choice((*PROFILES, "", "", ""))
        until("a bucket is created", lambda: site.dwctl("bucket", "create", "auto").good())
        site.buckets.append("auto")
        if self.random.random() < 0.4 and site.dwctl("bucket", "create", "fallback", "--allow-fallback").code == 0:
            site.buckets.append("fallback")
        if other and site.dwctl("bucket", "create", other, "--profile", other).code == 0:
            site.buckets.append(other)
            self.profiles.append(other)
        site.report(f"buckets: {site.buckets}")

    def fill(self):
        def find_fullest():
            devices = [device for device in self.site.read_status()["devices"] if device["total_bytes"]]
            return max((1 - device["free_bytes"] / device["total_bytes"] for device in devices), default=0)

        while find_fullest() < FULL_SHARE:
            self.site.write([4 * MIB - 4096] * 3, ["auto"])
            time.sleep(LOOK_SECONDS)  # the reported free space is this old, and a second of writes can fill the device
        self.site.report(f"filled with {len(self.site.objects)} objects")

    def take_step(self, step):
        site, random, running = self.site, self.random, self.site.list_running()
        device, name = random.choice(sorted(places := site.map_devices(), key=places.get)), random.choice(running).name
        is_taken = False
        if step == "grow" and len(site.hosts) < 5:
            site.add_hosts([self.draw_shape(len(site.hosts))])
            is_taken, self.is_settled = True, self.is_settled and random.random() < 0.5
        elif step == "shrink" and len(running) > 2 and self.is_settled and not self.is_full:
            is_taken = self.remove_node(name)
        elif step in {"reboot", "take turns"} and self.is_settled:
            for host in random.sample(running, min(len(running), 1 if step == "reboot" else 2)):
                self.reboot(host, with_clients=step == "take turns" and len(running) > 1)
            is_taken, self.is_settled = True, random.random() < 0.5
        elif step == "split":
            is_taken = site.dwctl("shard", "split", "1", "--at", "auto/0010", "--yes").code == 0
        elif step in {"dead disk", "unfinished repair", "node down"}:
            if step == "unfinished repair":
                site.dwctl("worker", "set", "blocks.repair", "--pause")
                site.is_repair_paused = True
            question = Question(nodes=(name,)) if step == "node down" else Question(devices=(device,))
            is_taken = self.test_claim(question, only_if_serving=True)
            self.is_settled &= not is_taken
            if is_taken and step == "unfinished repair":
                site.dwctl("device", "retire", device, "--force", "--yes", "--no-wait")
            elif step == "unfinished repair":
                site.resume_repair()
        site.report(f"{step}: {'done' if is_taken else 'not possible'}")

    def reboot(self, host, *, with_clients):
        """Stops a node of a settled cluster cleanly. Meanwhile, clients read, and follow what a refusal prints."""
        site = self.site
        self.wait_settled()
        site.report(f"switching {host.name} off")
        host.switch_off()
        if with_clients and site.source is None:
            if "none" not in self.profiles:
                site.read_all()
            for bucket in site.buckets:
                self.write_as_told(bucket)
        host.start()

    def write_as_told(self, bucket):
        """Writes to a bucket, after running the command that a refusal prints. Only a named profile may refuse."""
        if not (refusal := self.site.find_refusal(bucket)):
            return
        printed = re.findall(r"run `(dwctl .*?)`", refusal)
        if bucket == "fallback" or (bucket == "auto" and (not printed or len(self.site.list_running()) > 1)):
            raise FalseClaim(f"{bucket} refuses a write while one node is off: {refusal}")
        if printed:
            script = Script(self.site)
            script.regain_access()
            script.run(printed)
            self.site.write(buckets=[bucket])

    def remove_node(self, name):
        """Shrinks the cluster, if its buckets can follow. The node is drained first, or dies first."""
        site, left = self.site, len(self.site.list_running()) - 1
        if self.profiles != ["auto"] and (self.profiles[1] not in {"none", "replica-2"} or left < 2):
            return False
        if self.random.random() < 0.5:
            site.dwctl("node", "drain", name, "--force", "--yes").good()
        elif not self.test_claim(Question(nodes=(name,)), only_if_serving=True):
            return False
        until(f"{name} is removed", lambda: site.dwctl("node", "remove", name, "--force", "--yes").good(), seconds=180)
        site.hosts[name].kill()
        site.hosts[name].is_on = False
        return True

    def wait_settled(self):
        conditions = ("cluster=healthy", "layout=ready", "heal=done")
        until("the cluster settles", lambda: self.site.dwctl("wait", *conditions, "--timeout", "150s").good())

    def write_during_rebuild(self):
        """Keeps writing until the lost devices count as dead, and repair has done what it can."""
        site, repaired, idle_since = self.site, None, clock.monotonic() + DEAD_AFTER_SECONDS
        site.resume_repair()
        while clock.monotonic() < idle_since + 10:
            used = sum(device["used_bytes"] or 0 for device in site.read_status()["devices"]) // (8 * MIB)
            if used != repaired:
                repaired, idle_since = used, max(idle_since, clock.monotonic())
        site.write(seconds=30)

    # -- the claims ----------------------------------------------------------------------------------------------

    def draw_questions(self, places):
        random, names = self.random, [host.name for host in self.site.list_running()]
        devices = sorted(places, key=places.get)

        def pick(things, count):
            return tuple(random.sample(things, min(count, len(things))))

        questions = [
            *(Question(nodes=pick(names, count)) for count in (1, 1, 2, 2, 3, 4) if count < len(names)),
            *(Question(devices=pick(devices, count)) for count in (1, 2)),
            Question(metadata_disks=pick(names, 1)),
            Question(zone=self.site.hosts[random.choice(names)].shape.zone),
            Question(nodes=pick(names, 1), devices=pick(devices, 1)),
        ]
        return pick(list(dict.fromkeys(questions)), QUESTIONS)

    def check_promises(self):
        """Requires what docs/plan.md#plan-a-cluster promises of a settled cluster, so that "unknown" cannot pass."""
        if self.site.source is not None:
            return
        hosts, promised = self.site.list_running(), {}
        if self.profiles == ["auto"] and len(hosts) > 1:
            promised["node"] = SURVIVED if self.is_full or len(hosts) == 2 else ("serves",)
        if self.profiles == ["auto"] and len(hosts) > 2 and not self.is_full:
            promised["disk"] = ("serves",)

        def check():
            for worst in self.site.read_status()["if_lost"]:
                level, verdict = worst["level"], worst["verdict"]
                allowed = promised.get(level, (*SURVIVED, "lost"))
                assert verdict["outcome"] in allowed, f"a settled cluster claims of one {level}: {verdict}"
            return True

        try:
            until("the promises are claimed", check, seconds=SETTLE_SECONDS)
        except AssertionError as error:
            raise FalseClaim(str(error)) from error
