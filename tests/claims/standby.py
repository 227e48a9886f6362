"""Breaks one dependency of a standby, reads what dwctl claims, fails over by runbook and checks through HAProxy."""

import json
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.client import HTTPConnection
from random import Random  # noqa: TID251 - the seed fixes every draw

from dwd.base.units import MIB
from dwd.meta.disk.monitor import ROOMY_SECONDS
from tests.claims.federation import let_pass
from tests.claims.standby_site import DIRECT, RELAYED, TUNNEL, Shape, Site
from tests.support.daemons.balancer import Writers
from tests.support.daemons.clients import SIZES
from tests.support.daemons.harness import clock, until

PROGRAMS = ("haproxy", "minio", "vault")
PATIENCE_SECONDS = 60
"""How long a bucket may take to serve again. It covers failure detection and a slow machine."""


def stop_tier(site):
    os.kill(site.tier.pid, signal.SIGKILL)


def freeze_tier(site):
    os.kill(site.tier.pid, signal.SIGSTOP)
    site.cleanup.callback(os.kill, site.tier.pid, signal.SIGCONT)


def empty_tier(site):
    for key in site.list_archive():
        site.tier.client().delete_object(Bucket="cold", Key=key)


def seal_vault(site):
    site.vault.run("operator seal")


def revoke_vault_token(site):
    site.vault.run(f"token revoke {site.vault_token}")


def fill_disks(site):
    for disk in site.disks:
        site.cleanup.enter_context(disk.filled(free_bytes=24 * MIB))
    let_pass(ROOMY_SECONDS + 1)  # until its next look at the disk, the node really takes writes


def fill_devices(site):
    """Fills only the disks of the devices, and then the space that their open volumes had reserved."""
    for disk in site.separate_devices():
        site.cleanup.enter_context(disk.filled(free_bytes=24 * MIB))
    client = site.s3[f"{site.shape.standby}-n1"]
    until("the standby refuses a write", lambda: site.put(client, "plain", "filler", 8 * MIB), seconds=120)


def kill_first_node(site):
    """Returns the false claims about the loss of the only node that the source was told of."""
    shape = site.shape
    ran = site.dwctl("what-if --node n1", shape.standby)
    is_named = "endpoint" in ran.out
    print(f"what-if --node n1: exit {ran.code}, {'names' if is_named else 'does not name'} the endpoint")
    site.dwctl(f"dev kill {shape.standby}/n1").good()
    assert not site.put(site.s3[f"{shape.source}-n1"], "plain", "late", SIZES[1])
    if shape.route == TUNNEL:
        return [] if is_named else ["what-if does not name the only endpoint"]
    fault = _wait_out(lambda: site.read(site.s3[f"{shape.standby}-n2"], "plain", "late"))
    return [f"replication needs n1, although the network allows other nodes: {fault}"] if fault else []


def slow_link(site):
    site.dwctl(f"dev link rate {site.shape.source} {site.shape.standby} 100KB").good()
    site.dwctl(f"dev link delay {site.shape.source} {site.shape.standby} 150").good()
    _change_objects(site, count=8)


def cut_power_and_return(site):
    """Returns what the standby answers wrongly once it takes clients again. The clients never stop writing."""
    shape, names = site.shape, [name for name in site.nodes if name.startswith(site.shape.standby)]
    site.dwctl(f"dev kill {shape.standby}").good()
    for name in names:
        until(f"the balancer drops {name}", lambda name=name: site.balancer.server(name)["status"].startswith("DOWN"))
    site.dwctl(f"geo bandwidth {shape.standby} 1MB/s", shape.source).good()
    site.balanced.create_bucket(Bucket="busy")
    _change_objects(site, count=16, client=site.balanced)
    with Writers(site.keys, site.balancer.url, "busy", sizes=(100,)) as writers, ThreadPoolExecutor(1) as threads:
        writers.await_more(5)
        starting = threads.submit(site.dwctl, f"dev start {shape.standby}")
        first = until("the standby takes clients", lambda: _find_passing(site, names), seconds=240)
        faults = [site.read(site.s3[first], "plain", key) for key in reversed(site.objects["plain"])]
        starting.result().good()
        site.balancer.await_up(first)
        faults += [site.read(site.balanced, "plain", key) for key in site.objects["plain"]]
    site.sync()
    return [f"the standby passes /health/region, but {fault}" for fault in filter(None, faults)][:3]


def break_nothing(site):
    pass


FAULTS = (
    *(break_nothing, stop_tier, seal_vault, fill_disks, kill_first_node, cut_power_and_return),
    *(freeze_tier, revoke_vault_token, slow_link, kill_first_node, empty_tier, cut_power_and_return, fill_devices),
)
TIER_FAULTS, VAULT_FAULTS = {stop_tier, freeze_tier, empty_tier}, {seal_vault, revoke_vault_token}
HARMLESS = {break_nothing, cut_power_and_return}
"""After these, the standby must be called ready again."""
HARMFUL = {*TIER_FAULTS, *VAULT_FAULTS, fill_disks, fill_devices}
"""After these, some bucket must fail, or the seed has shown nothing."""


def draw(seed):
    """Takes the faults in turn, so that thirteen seeds cover all of them, and draws the installation."""
    rng, fault = Random(seed), FAULTS[seed % len(FAULTS)]
    source, standby = rng.sample(("eu", "us"), 2)
    nodes = 3 if fault is kill_first_node else rng.choice((1, 1, 1, 2, 3))
    shape = Shape(
        source=source,
        standby=standby,
        has_witness=rng.random() < 0.25,
        nodes=nodes,
        route=(TUNNEL if seed % 2 else DIRECT) if fault is kill_first_node else RELAYED,
        has_tier=fault in TIER_FAULTS or rng.random() < 0.2,
        has_vault=fault in VAULT_FAULTS or rng.random() < 0.3,
        has_child_processes=nodes == 1 and rng.random() < 0.4,
    )
    return shape, fault, rng.choice((source, standby))


def run_seed(seed, directory, release):
    """Runs one seed, on the source tree `release` if given. Prints an account, and returns the false claims."""
    shape, fault, asked = draw(seed)
    print(shape, f"asked in {asked}")
    site = Site(shape, directory, release)
    with site.cleanup:
        site.build()
        faults = _require_ready(site, asked)
        faults += fault(site) or []
        if fault in HARMLESS:
            faults += _require_ready(site, asked)
        claim = Claim(site, shape.source if fault is kill_first_node else asked)
        print(f"destroy region {shape.source} after {fault.__name__}: {claim}")
        site.dwctl(f"dev kill {shape.source}").good()
        faults += _fail_over(site, claim) + _check_buckets(site, claim)
        if fault in HARMFUL:
            until("the fault shows", lambda: any(_use_bucket(site, bucket) for bucket in sorted(site.objects)))
        return faults


class Claim:
    """What a region says about the loss of the source."""

    def __init__(self, site, region):
        source = site.shape.source
        checked = site.dwctl(f"failover readiness {source} --check --json", region)
        assert checked.code in {0, 1, 5}, checked
        self.is_ready, self.findings = checked.json["ready"], checked.json["findings"]
        self.outcomes = {bucket["bucket"]: bucket["outcome"] for bucket in checked.json["losses"][0]["buckets"]}
        self.what_if = site.dwctl(f"what-if --region {source} --json", region).json["verdict"]["outcome"]
        listed = site.dwctl("geo lag plain --list --json", source)
        self.lacking = None if listed.code > 1 else {json.loads(line)["key"] for line in listed.out.splitlines()}

    def __str__(self):
        return f"{'ready' if self.is_ready else 'not ready'}, what-if {self.what_if}, {self.outcomes}"


def _require_ready(site, region):
    """Returns a fault unless the healthy standby is called ready, so that a cautious answer cannot always pass."""

    def find_objection():
        claim = Claim(site, region)
        return "" if claim.is_ready and claim.what_if == "serves" else f"{claim}: {claim.findings}"

    objection = _wait_out(find_objection)
    return [f"a healthy standby is called {objection}"] if objection else []


def _change_objects(site, count, client=None):
    client = client or site.s3[f"{site.shape.source}-n1"]
    for number in range(count):
        assert not site.put(client, "plain", f"late{number}", MIB)
    assert not site.put(client, "plain", f"old{SIZES[-1]}", MIB)
    site.delete(client, "plain", f"old{SIZES[0]}")


def _find_passing(site, names):
    for name in names:
        connection = HTTPConnection(site.nodes[name]["admin"], timeout=5)
        try:
            connection.request("GET", "/health/region")
            if connection.getresponse().status == 200:
                return name
        finally:
            connection.close()
    return None


def _fail_over(site, claim):
    shape = site.shape
    line = f"runbook run region-failover region={shape.source} unplanned=true approvals=0 --yes"
    ran = site.dwctl(line if shape.has_witness else f"{line} force=true", shape.standby)
    print(f"the runbook exits with {ran.code}")
    return [f"the runbook fails: {ran.out[-300:]}{ran.err[-300:]}"] if ran.code and claim.is_ready else []


def _check_buckets(site, claim):
    faults = [f"bucket {bucket} is not judged" for bucket in site.objects.keys() - claim.outcomes.keys()]
    if claim.lacking is None:
        faults.append("the keys that the standby lacks cannot be listed")
    _wait_out(lambda: site.read(site.balanced, "mixed", "00"))
    let_pass(6 if site.vault else 0)  # until then, cached keys hide a fault of Vault
    with ThreadPoolExecutor(len(site.objects)) as threads:
        return faults + list(filter(None, threads.map(partial(_check_bucket, site, claim), site.objects)))


def _check_bucket(site, claim, bucket):
    """A bucket that "serves" has every object. Otherwise a ready or lagging standby has all that are not listed."""
    lacking = (claim.lacking or ()) if bucket == "plain" else ()
    if "serves" in {claim.what_if, claim.outcomes.get(bucket)}:
        lacking = ()
    elif not (claim.is_ready or lacking):
        return ""
    fault = _wait_out(lambda: _use_bucket(site, bucket, lacking))
    return fault and f"the claim was {claim}, but in bucket {bucket} {fault}"


def _use_bucket(site, bucket, skipped=()):
    """Reads every object and writes one through the balancer. Returns the first fault, or an empty string."""
    reads = (site.read(site.balanced, bucket, key) for key in list(site.objects[bucket]) if key not in skipped)
    return next(filter(None, reads), "") or site.put(site.balanced, bucket, "new", SIZES[-1])


def _wait_out(find_fault):
    """Returns an empty string as soon as `find_fault` does, and otherwise its last fault."""
    limit, faults = clock.monotonic() + PATIENCE_SECONDS, []

    def is_decided():
        faults.append(find_fault())
        return not faults[-1] or clock.monotonic() > limit

    until("the fault ends or stays", is_decided, seconds=3 * PATIENCE_SECONDS)
    return faults[-1]
