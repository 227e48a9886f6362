"""Destroys a region of a real federation, and checks what `failover readiness` and `what-if` have said about that."""

import json
import os
import shlex
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from random import Random  # noqa: TID251 - the seed fixes every draw

from botocore.exceptions import BotoCoreError, ClientError

from tests.support.daemons.clients import SIZES, client_at, content
from tests.support.daemons.harness import clock, until

RPO_SECONDS = 5
PATIENCE_SECONDS = 45
"""How long a bucket may take to serve again. It covers failure detection and a slow machine."""
WHAT_IF_EXITS = {"serves": 0, "recoverable": 10, "unknown": 11, "lost": 12}
SETTLED, THIRD_DOWN, CUT_OFF, RELAYED, THROTTLED = "settled", "third region down", "cut off", "relayed", "throttled"


@dataclass(frozen=True)
class Scenario:
    """A federation that loses `source`, whose clients go to `target`. `third` is its other region, if any."""

    source: str
    target: str
    third: str
    is_witness: bool
    nodes: int
    history: str
    has_resident: bool = False
    """Whether a bucket is stored only in `source`."""

    @property
    def regions(self):
        return sorted(filter(None, (self.source, self.target, self.third)), key=("eu", "us", "ap").index)

    @property
    def data_regions(self):
        return [name for name in self.regions if not (self.is_witness and name == self.third)]

    @property
    def buckets(self):
        """The options of `dwctl geo bucket` for each bucket."""
        pair = f"--regions {self.source},{self.target}"
        buckets = {
            "eventual": "--consistency eventual",
            "local": "--consistency local",
            "quorum": "--consistency quorum",
            "strong": "--consistency strong",
            "guarded": f"--rpo {RPO_SECONDS} --rpo-guard refuse",
            "slowed": f"--rpo {RPO_SECONDS} --rpo-guard slow",
        }
        if len(self.data_regions) == 3:
            buckets |= {"quorum-of-two": f"{pair} --consistency quorum", "elsewhere": f"--regions {self.source},ap"}
        return buckets | ({"resident": f"--regions {self.source}"} if self.has_resident else {})

    def promise(self, bucket):
        """Returns the outcome that the manual promises for a settled federation, after the failover."""
        if bucket == "resident":
            return "lost"
        stops = {"guarded", "quorum-of-two"}
        stops |= {"quorum"} if len(self.data_regions) == 2 else set()
        stops |= set() if self.third else {"strong"}
        return "recoverable" if bucket in stops else "serves"


def draw(seed):
    """Takes the shapes and histories in turn, so that twelve seeds cover all of them, and draws the rest."""
    kinds = [("", False, history) for history in (SETTLED, CUT_OFF, THROTTLED)]
    kinds += [("ap", True, history) for history in (SETTLED, CUT_OFF, THROTTLED, THIRD_DOWN)]
    kinds += [("ap", False, history) for history in (SETTLED, CUT_OFF, THROTTLED, THIRD_DOWN, RELAYED)]
    third, is_witness, history = kinds[seed % len(kinds)]
    rng = Random(seed)
    source, target = rng.sample(("eu", "us"), 2)
    nodes = rng.choice((1, 1, 2 if third else 3))
    return Scenario(source, target, third, is_witness, nodes, history, has_resident=rng.random() < 0.3)


class World:
    """The daemons of a scenario, and the objects that they have acknowledged."""

    def __init__(self, scenario, directory, bin_dir):
        self.scenario, self.root, self._program = scenario, directory.resolve() / "world", bin_dir / "dwctl"
        self._env = {**os.environ, "XDG_CONFIG_HOME": str(self.root.parent / "home")}
        self.s3, self.objects = {}, {}

    def dwctl(self, line, region="", *, check=True):
        """Runs a command in a region, or a `dev` command if no region is given."""
        place = ("--context", self.root / region) if region else ("--dir", self.root)
        words = [self._program, *shlex.split(line.removeprefix("dwctl "), comments=True), *place]
        ran = subprocess.run(
            words, env=self._env, cwd=self.root.parent, capture_output=True, text=True, check=False, timeout=600
        )
        assert not (check and ran.returncode), f"{line}: {ran.stdout}{ran.stderr}"
        return ran

    def build(self):
        scenario = self.scenario
        witness = f"--witness {scenario.third}" if scenario.is_witness else ""
        line = f"dev up --regions {','.join(scenario.regions)} {witness} --nodes {scenario.nodes} --json"
        if (up := self.dwctl(line, check=False)).returncode:
            up = self.dwctl(line)  # on a busy machine, the daemons need longer than the command waits
        for name in scenario.data_regions:
            s3 = json.loads(up.stdout)["regions"][name]["s3"]
            self.s3[name] = client_at(s3, s3["endpoint"], read_seconds=30)
        buckets = scenario.buckets
        for bucket in buckets:
            self.s3[scenario.source].create_bucket(Bucket=bucket)
        self.sync()
        for bucket, options in buckets.items():
            self.dwctl(f"geo bucket {bucket} {options} --yes", scenario.source)
        for bucket in buckets:
            for size in SIZES:
                until(
                    f"{bucket} takes a write", lambda b=bucket, n=size: not self.put(scenario.source, b, f"old{n}", n)
                )
        self.sync()

    def sync(self):
        for region in (self.scenario.source, *self.s3):
            self.dwctl("geo sync --wait", region)

    def put(self, region, bucket, key, size):
        """Writes an object, and returns the error or an empty string."""
        try:
            self.s3[region].put_object(Bucket=bucket, Key=key, Body=content(key, size))
        except (ClientError, BotoCoreError) as error:
            return f"PUT fails: {error}"
        self.objects.setdefault(bucket, {})[key] = size
        return ""

    def live_through_history(self):
        scenario = self.scenario
        if scenario.history == THIRD_DOWN:
            self.dwctl(f"dev kill {scenario.third}")
        elif scenario.history == CUT_OFF:
            self.dwctl(f"dev link cut {scenario.source}")
        elif scenario.history == RELAYED:
            self.dwctl(f"dev link cut {scenario.source} {scenario.target}")
        elif scenario.history == THROTTLED:
            for region in set(self.s3) - {scenario.source}:
                self.dwctl(f"geo bandwidth {region} 100KB/s", scenario.source)
        if scenario.history != SETTLED:
            for number in range(16 if scenario.history == THROTTLED else 1):
                assert not self.put(scenario.source, "local", f"late{number}", 2_000_000)

    def destroy_source(self):
        self.dwctl(f"dev kill {self.scenario.source}")
        for data in (self.root / self.scenario.source).glob("n*/data"):
            shutil.rmtree(data)

    def find_fault(self, region, bucket):
        """Returns why the bucket does not serve all its objects and new writes, or an empty string."""
        limit = clock.monotonic() + PATIENCE_SECONDS
        while (fault := self._read_and_write(region, bucket)) and clock.monotonic() < limit:
            let_pass(1)
        if not fault and bucket == "guarded":  # the guard acts only once that write is as old as the RPO
            let_pass(RPO_SECONDS + 2)
            fault = self._read_and_write(region, bucket)
        return fault

    def _read_and_write(self, region, bucket):
        if fault := self.put(region, bucket, "new", SIZES[1]):
            return fault
        for key, size in self.objects[bucket].items():
            try:
                if self.s3[region].get_object(Bucket=bucket, Key=key)["Body"].read() != content(key, size):
                    return f"{key} has wrong bytes"
            except (ClientError, BotoCoreError) as error:
                return f"GET {key} fails: {error}"
        return ""


def run_seed(seed: int, directory: Path, bin_dir: Path) -> list[str]:
    """Runs one seed with the programs in `bin_dir`, prints an account, and returns the false claims."""
    scenario = draw(seed)
    print(scenario)
    directory.mkdir(parents=True, exist_ok=True)
    world = World(scenario, directory, bin_dir)
    try:
        world.build()
        world.live_through_history()
        claims, what_if = _read_claims(world)
        outcomes = {bucket["bucket"]: bucket["outcome"] for bucket in claims["buckets"]}
        print(f"destroy region {scenario.source} of {len(scenario.regions)} ({scenario.history}): {outcomes}")
        faults = _compare_with_manual(scenario, outcomes, what_if)
        world.destroy_source()
        return faults + _check_claims(world, claims, what_if)
    finally:
        world.dwctl("dev down", check=False)


def _read_claims(world):
    """Returns the readiness check's entry for the loss, and the verdict of what-if, which release 1.3 lacks."""
    source, target, history = world.scenario.source, world.scenario.target, world.scenario.history
    asked = "ap" if history == RELAYED else target
    report = json.loads(world.dwctl(f"failover readiness {source} --to {target} --json", asked).stdout)
    if "losses" not in report:
        return _interpret_findings(world, report), None
    (claims,) = report["losses"]
    ran = world.dwctl(f"what-if --region {source} --json", asked, check=False)
    what_if = json.loads(ran.stdout)["verdict"]
    assert ran.returncode == WHAT_IF_EXITS[what_if["outcome"]]
    return claims | {"ready": report["ready"]}, what_if


def _interpret_findings(world, report):
    """Takes "ready" to mean that the failover works, and that each bucket which no finding names keeps serving."""
    source, target = world.scenario.source, world.scenario.target
    words = {word.strip(",") for finding in report["findings"] for word in finding["problem"].split()}
    buckets = [
        {"bucket": name, "outcome": "serves" if report["ready"] and name not in words else "unknown"}
        | {"served_by": target, "commands": []}
        for name in world.objects
    ]
    commands = [f"dwctl failover region {source} --unplanned --force"] if report["ready"] else []
    return {"commands": commands, "buckets": buckets, "ready": report["ready"]}


def _compare_with_manual(scenario, outcomes, what_if):
    """Returns the claims that are more cautious than the manual, so that "unknown" cannot pass."""
    if what_if is None:
        return []
    if scenario.history == THROTTLED:
        return [] if outcomes["local"] == what_if["outcome"] == "lost" else ["a measured backlog is not called lost"]
    if scenario.history != SETTLED:
        return []
    promised = {bucket: scenario.promise(bucket) for bucket in outcomes}
    faults = [
        f"bucket {bucket} is called {outcomes[bucket]}, but the manual promises {outcome}"
        for bucket, outcome in promised.items()
        if outcomes[bucket] != outcome
    ]
    worst = max(promised.values(), key=WHAT_IF_EXITS.get)
    return faults + ([] if what_if["outcome"] == worst else [f"what-if says {what_if['outcome']}, not {worst}"])


def _check_claims(world, claims, what_if):
    target, buckets = world.scenario.target, claims["buckets"]
    faults = [f"bucket {name} is not judged" for name in world.objects.keys() - {each["bucket"] for each in buckets}]
    if claims["ready"] and any(bucket["commands"] for bucket in buckets):
        faults.append("readiness says ready, although a bucket stops")
    if what_if and WHAT_IF_EXITS[what_if["outcome"]] < max(WHAT_IF_EXITS[each["outcome"]] for each in buckets):
        print("what-if is more hopeful than readiness, so its commands must make every bucket serve")
        for command in what_if["commands"]:
            faults += _run_printed(world, command, command.rpartition(" # in ")[2])[1]
        return faults + _check_buckets(world, buckets)
    summary = ""
    for command in claims["commands"]:
        summary, failures = _run_printed(world, command, target)
        faults += failures
    faults += _check_buckets(world, [bucket for bucket in buckets if bucket["outcome"] == "serves"])
    steps = dict.fromkeys((command, bucket["served_by"]) for bucket in buckets for command in bucket["commands"])
    for command, region in steps:
        if summary and command not in summary.strip().splitlines()[-1]:
            faults.append(f"the failover's closing message lacks `{command}`")
        if what_if and not any(printed.startswith(f"{command} # in ") for printed in what_if["commands"]):
            faults.append(f"what-if lacks `{command}`")
        faults += _run_printed(world, command, region)[1]
    return faults + _check_buckets(world, [bucket for bucket in buckets if bucket["outcome"] == "recoverable"])


def _run_printed(world, command, region):
    """Runs a command that dwd has printed. Returns its output, and a fault if it fails."""
    command = command.partition(" # ")[0]
    ran = world.dwctl(command if command.startswith("dwctl settings") else f"{command} --yes", region, check=False)
    print(f"in {region}: {command}: exit {ran.returncode}")
    return ran.stdout, [f"`{command}` fails: {ran.stderr.strip()[-300:]}"] if ran.returncode else []


def _check_buckets(world, buckets):
    with ThreadPoolExecutor(max(1, len(buckets))) as threads:
        faults = threads.map(lambda bucket: world.find_fault(bucket["served_by"], bucket["bucket"]), buckets)
        return [
            f"bucket {bucket['bucket']} is called {bucket['outcome']}, but {fault}"
            for bucket, fault in zip(buckets, faults, strict=True)
            if fault
        ]


def let_pass(seconds):
    end = clock.monotonic() + seconds
    until(f"{seconds} s have passed", lambda: clock.monotonic() >= end)
