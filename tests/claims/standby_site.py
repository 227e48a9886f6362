"""A source region and its standby behind HAProxy, with the servers and disks that only the standby depends on."""

import os
import shlex
import shutil
from contextlib import ExitStack
from dataclasses import dataclass, replace

from botocore.exceptions import BotoCoreError, ClientError

from dwctl.dev.federation_plan import FederationSpec, plan_federation
from dwctl.dev.layout import DevFolder, load_plan, write_plan
from tests.ageing.disks import Disk, execute
from tests.support import child_processes
from tests.support.daemons.balancer import balancing
from tests.support.daemons.clients import SIZES, client_at, content
from tests.support.daemons.harness import Cluster, run, until
from tests.support.daemons.vault_server import vault_server
from tests.support.s3.second_servers import minio

WITNESS = "ap"
RELAYED, TUNNEL, DIRECT = "relayed", "through one tunnel", "directly, given one endpoint"
"""How the source reaches the standby. With a tunnel, the network lets it reach only the first node."""
ARCHIVED = {"StorageClass": "GLACIER"}
KEYED = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "pay"}
READ_SECONDS = 20


@dataclass(frozen=True)
class Shape:
    """An installation. `nodes` counts those of the standby; every other region has one."""

    source: str
    standby: str
    has_witness: bool
    nodes: int
    route: str
    has_tier: bool
    has_vault: bool
    has_child_processes: bool


class Site:
    """The daemons and servers of a shape. `objects` has the expected content of every key, or None if deleted."""

    def __init__(self, shape, directory, release):
        self.shape, self.directory, self._release = shape, directory.resolve(), release
        self.root, self.cleanup = self.directory / "world", ExitStack()
        self._env = {"XDG_CONFIG_HOME": str(self.directory / "home")}
        if not shape.has_child_processes:
            self._env |= {"DWD_GATEWAY_WORKERS": "0", child_processes.DEVICES_VARIABLE: "false"}
        self.objects, self.disks, self.s3, self.nodes = {}, [], {}, {}
        self.keys = self.tier = self.vault = self.vault_token = self.balancer = self.balanced = None

    def dwctl(self, line, region="", stdin=""):
        """Runs a command in a region, or a `dev` command if no region is given."""
        place = ("--context", str(self.root / region)) if region else ("--dir", str(self.root))
        return run("dwctl.main", *shlex.split(line), *place, env=self._env, stdin=stdin, source=self._release)

    def build(self):
        self._plan()
        self._start()
        if self.shape.route == DIRECT:
            first = load_plan(DevFolder(root=self.root / self.shape.standby)).nodes[0]
            self.dwctl(f"region set {self.shape.standby} --endpoint {first.regions}", self.shape.standby).good()
        if self.shape.has_tier:
            self._add_tier()
        if self.shape.has_vault:
            self._add_vault()
        self._store_objects()
        self.balancer = self.cleanup.enter_context(balancing(self.directory, "regions", self.nodes))
        self.balanced = client_at(self.keys, self.balancer.url, read_seconds=READ_SECONDS)

    def _plan(self):
        """Plans what `dwctl dev up` would, and then shrinks the other regions and restricts the routes."""
        shape, folder = self.shape, DevFolder(root=self.root)
        witness = WITNESS if shape.has_witness else ""
        regions = (shape.source, shape.standby, *filter(None, [witness]))
        plan_federation(folder, FederationSpec(regions=regions, witness=witness, nodes=shape.nodes))
        kept_routes = {RELAYED: shape.nodes, TUNNEL: 1, DIRECT: 0}[shape.route]
        for name in regions:
            plan, proxies = load_plan(folder.region(name)), []
            for other in regions:
                routes = [proxy for proxy in plan.proxies if proxy.startswith(f"{other}=")]
                proxies += routes[: kept_routes if other == shape.standby else 1]
            nodes = plan.nodes if name == shape.standby else plan.nodes[:1]
            write_plan(folder.region(name), replace(plan, nodes=nodes, proxies=tuple(proxies)))
        for number in range(1, shape.nodes + 1):
            disk = Disk(self.directory / f"pool{number}").mount(self.root / shape.standby / f"n{number}")
            self.cleanup.callback(self._remove_disk, disk)
            self.disks.append(disk)

    def _remove_disk(self, disk):
        if (log := disk.path / "dwd.log").exists():
            shutil.copy(log, self.directory / f"standby-{disk.path.name}.log")
        disk.destroy()

    def _start(self):
        self.cleanup.callback(self.dwctl, "dev down")
        if (up := self.dwctl("dev up --json")).code:
            up = self.dwctl("dev up --json").good()  # on a busy machine, the daemons need longer than it waits
        for name in (self.shape.source, self.shape.standby):
            self.keys = up.json["regions"][name]["s3"]
            for node in load_plan(DevFolder(root=self.root / name)).nodes:
                self.nodes[f"{name}-{node.name}"] = {"s3": node.s3, "admin": node.admin}
                self.s3[f"{name}-{node.name}"] = client_at(self.keys, f"http://{node.s3}", read_seconds=READ_SECONDS)

    def _add_tier(self):
        (folder := self.directory / "tier").mkdir()
        self.tier = tier = self.cleanup.enter_context(minio(folder))
        tier.client().create_bucket(Bucket="cold")
        remote = f"remote add archive --endpoint {tier.endpoint} --access-key {tier.access_key} --secret-file -"
        self.dwctl(remote, self.shape.standby, stdin=tier.secret_key).good()
        self.dwctl("storage-class set GLACIER --remote archive/cold/dwd", self.shape.standby).good()

    def _add_vault(self):
        (folder := self.directory / "vault").mkdir()
        self.vault = self.cleanup.enter_context(vault_server(folder))
        self.vault_token = self.vault.run("token create -policy=dwd -period=24h -field=token")
        self.dwctl("keyring create pay", self.shape.source).good()
        standby = Cluster(self.root / self.shape.standby, self.shape.nodes)
        standby.source = self._release
        self.vault.connect(standby, "pay", self.vault_token).good()

    def _store_objects(self):
        """Stores ordinary buckets, and one in which few objects among many depend on the tier or on Vault."""
        shape, source = self.shape, self.s3[f"{self.shape.source}-n1"]
        special = {"archived": ARCHIVED} if shape.has_tier else {}
        special |= {"keyed": KEYED} if shape.has_vault else {}
        for bucket in ("plain", "mixed", *special):
            source.create_bucket(Bucket=bucket)
        for name, options in special.items():
            for bucket, key in ((name, "first"), (name, "second"), ("mixed", f"15-{name}")):
                assert not self.put(source, bucket, key, SIZES[-1], **options)
        for size in SIZES:
            assert not self.put(source, "plain", f"old{size}", size)
        for number in range(30):
            assert not self.put(source, "mixed", f"{number:02}", SIZES[number % 2])
        self.sync()
        if shape.has_tier:
            until("the standby has archived", lambda: len(self.list_archive()) >= 3, seconds=240)

    def separate_devices(self):
        """Moves each device of the standby to a disk of its own, and returns those disks."""
        standby, disks = self.shape.standby, []
        self.dwctl(f"dev stop {standby}").good()
        for disk in self.disks:
            device = disk.path / "data" / "devices" / "d0"
            former = device.rename(disk.path / "former")
            disks.append(Disk(self.directory / f"device-{disk.path.name}").mount(device))
            self.cleanup.callback(disks[-1].destroy)
            execute("cp", "--archive", f"{former}/.", device)
            shutil.rmtree(former)
        self.cleanup.callback(self.dwctl, "dev down")
        self.dwctl(f"dev start {standby}").good()
        self.dwctl("wait cluster=healthy --timeout 2m", standby).good()
        return disks

    def sync(self):
        for region in (self.shape.source, self.shape.standby):
            self.dwctl("geo sync --wait", region).good()
        self.dwctl("wait lag<1s --timeout 2m", self.shape.source).good()

    def list_archive(self):
        listed = self.tier.client().list_objects_v2(Bucket="cold").get("Contents", ())
        return [entry["Key"] for entry in listed if entry["Size"] > SIZES[1]]

    def put(self, client, bucket, key, size, **options):
        """Writes new content, and returns the error or an empty string."""
        body = content(os.urandom(8).hex(), size)
        try:
            client.put_object(Bucket=bucket, Key=key, Body=body, **options)
        except (ClientError, BotoCoreError) as error:
            return f"PUT fails: {error}"
        self.objects.setdefault(bucket, {})[key] = body
        return ""

    def delete(self, client, bucket, key):
        client.delete_object(Bucket=bucket, Key=key)
        self.objects[bucket][key] = None

    def read(self, client, bucket, key):
        """Returns how the answer differs from what was acknowledged, or an empty string."""
        try:
            body = client.get_object(Bucket=bucket, Key=key)["Body"].read()
        except (ClientError, BotoCoreError) as error:
            is_absent = isinstance(error, ClientError) and error.response["Error"]["Code"] == "NoSuchKey"
            return "" if is_absent and self.objects[bucket][key] is None else f"GET {key} fails: {error}"
        return "" if body == self.objects[bucket][key] else f"GET {key} returns outdated or wrong bytes"
