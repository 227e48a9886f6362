"""Real federations for tests: a cluster, an S3 client and dwctl for each region, and faults on the links."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError

from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import Cluster, Ran, run, running, until


class Federation:
    """A development federation in `root`. `s3` has a client of each storing region's first node, all with one key."""

    def __init__(self, root: Path, regions: str, *, witness: str, nodes: int, options: tuple[str, ...] = ()) -> None:
        self.root = root
        self.clusters = {name: Cluster(root / name, nodes) for name in regions.split(",")}
        self.document: dict[str, Any] = {}
        self.s3: dict[str, Any] = {}
        self._size = ("--regions", regions, "--witness", witness, "--nodes", str(nodes), *options)

    def up(self) -> None:
        """Starts whatever does not run, and heals all links."""
        self.document = self.dev("up", *self._size)
        for name, said in self.document["regions"].items():
            self.clusters[name].document = {**json.loads(Path(said["context"]).read_text()), "s3": said["s3"]}
            if not said["witness"] and name not in self.s3:
                self.s3[name] = client_at(said["s3"], said["s3"]["endpoint"], read_seconds=60)

    def dev(self, *arguments: str) -> Any:
        """Runs `dwctl dev`, as in `dev("kill", "us")` or `dev("link", "delay", "eu", "us", "100")`."""
        home = {"XDG_CONFIG_HOME": str(self.root / "home")}
        return run("dwctl.main", "dev", *arguments, "--dir", str(self.root), "--json", env=home).good().json

    def dwctl(self, region: str, *arguments: str, json_out: bool = True) -> Ran:
        return self.clusters[region].dwctl(*arguments, json_out=json_out)

    def cut(self, *ends: str) -> None:
        """Cuts the link between two regions, or all links of one."""
        self.dev("link", "cut", *ends)

    def heal(self, *ends: str) -> None:
        self.dev("link", "heal", *ends)

    @contextmanager
    def apart(self, *ends: str) -> Iterator[None]:
        """Cuts for the time of the block."""
        self.cut(*ends)
        try:
            yield
        finally:
            self.heal()

    def carried(self, source: str, target: str) -> int:
        """Returns the bytes that have gone from one region to another."""
        found = self.dev("link", "show", source, target)["links"]
        return next(link["carried_bytes"] for link in found if link["from"] == source)

    def bucket(self, name: str, **more: Any) -> str:
        """Creates a bucket in the first region, and waits until all have it."""
        next(iter(self.s3.values())).create_bucket(Bucket=name, **more)
        until(
            f"every region has the bucket {name}",
            lambda: all(name in [b["Name"] for b in s3.list_buckets()["Buckets"]] for s3 in self.s3.values()),
        )
        return name

    def read(self, region: str, bucket: str, key: str, **more: Any) -> bytes | None:
        """Returns None where there is no such object. Raises AssertionError for other refusals: `until` goes on."""
        try:
            return bytes(self.s3[region].get_object(Bucket=bucket, Key=key, **more)["Body"].read())
        except ClientError as error:
            if error.response["Error"]["Code"] in {"NoSuchKey", "NoSuchVersion"}:
                return None
            raise AssertionError(error) from error

    def arrives(self, region: str, bucket: str, key: str, body: bytes | None, **more: Any) -> None:
        """Waits until the region answers with `body`, or for None that there is no such object."""
        until(
            f"{bucket}/{key} is as written in {region}",
            lambda: self.read(region, bucket, key, **more) == body,
            seconds=120,
        )


@contextmanager
def federation(
    root: Path, regions: str = "eu,us", *, witness: str = "", nodes: int = 1, options: tuple[str, ...] = ()
) -> Iterator[Federation]:
    """Runs a federation for the time of the block."""
    made = Federation(root, regions, witness=witness, nodes=nodes, options=options)
    running.extend(made.clusters.values())
    try:
        made.up()
        yield made
    finally:
        for cluster in made.clusters.values():
            running.remove(cluster)
        made.dev("down")
