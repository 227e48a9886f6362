"""Runs a drill's temporary cluster with `dwctl dev`, and accesses it as an operator and as an S3 client."""

from collections.abc import Mapping
from typing import Any

from dwd.features.drills.scratch.directory import ScratchDirectory
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.requests import Keys, SignedRequest
from dwd.objects.s3client.credentials import FixedCredentials
from dwd.objects.s3client.server import Server


class ScratchCluster:
    """A drill's temporary cluster. `document` is the output of `dwctl dev up`. Failed commands raise DwError."""

    def __init__(self, scratch_dir: ScratchDirectory, server: Server) -> None:
        self._scratch_dir, self._server = scratch_dir, server
        self.root = scratch_dir.root / "scratch"
        self.document: dict[str, Any] = {}

    def beside(self, name: str) -> ScratchCluster:
        """Returns another cluster of the same drill, which is not started yet."""
        other = ScratchCluster(self._scratch_dir, self._server)
        other.root = self.root.with_name(name)
        return other

    async def up(self, *options: str, variables: Mapping[str, str] | None = None) -> None:
        """Starts the cluster and waits until every daemon is serving."""
        self.document = await self._scratch_dir.dwctl(
            "dev", "up", *options, "--dir", str(self.root), variables=variables
        )

    async def run_dev_command(self, *words: str) -> None:
        """Runs a `dwctl dev` subcommand."""
        await self._scratch_dir.dwctl("dev", *words, "--dir", str(self.root))

    async def dwctl(self, *words: str, region: str = "") -> Any:
        """Runs a dwctl command against the scratch cluster, and returns its JSON output."""
        return await self._scratch_dir.dwctl(*words, "--context", str(self.root / region / "cluster.json"))

    async def check_health(self, region: str, probe: str) -> bool:
        """Returns whether the first node of a region answers a path such as /health/ready with 200."""
        address = next(node["admin"] for node in self.document["nodes"] if node["region"] == region)
        request = SignedRequest(method="GET", url=f"http://{address}{probe}", headers={})
        async with await self._server.send_request(request) as response:
            return response.ok

    def bucket(self, name: str, *, node: int = 1, region: str = "") -> HttpBucket:
        """Returns an S3 client for one node. Nodes are numbered from 1."""
        s3 = (self.document["regions"][region] if region else self.document)["s3"]
        keys = FixedCredentials(Keys(access_key=s3["access_key"], secret_key=s3["secret_key"]))
        return HttpBucket(
            self._server, keys, ServerAddress(endpoint=s3["endpoints"][node - 1], region=s3["region"]), name
        )
