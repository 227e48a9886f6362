"""Lists and reads the object versions in a bucket on another S3 server."""

import re
from collections.abc import AsyncGenerator, Sequence

from dwd.base.errors import DwError
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core.answers import ListedVersion, read_history
from dwd.objects.s3client.core.paging import LoopGuard
from dwd.objects.s3client.core.requests import Request
from dwd.objects.s3client.ports import RemoteBucket
from dwd.runtime.turns import run_in_steps


class HttpVersions:
    """Lists a remote bucket's versions over HTTP. It implements `dwd.objects.transfer.histories.VersionLister`."""

    is_ordered = False

    def __init__(self, bucket: HttpBucket) -> None:
        self.bucket = bucket
        self.is_minio = False
        """Whether the last page came from MinIO. Behind a proxy, only the form of its host ID shows that."""

    async def pages(self, *, prefix: str, after: str, limit: int) -> AsyncGenerator[Sequence[ListedVersion]]:
        """Lists the versions of the keys that follow `after`, one page at a time."""
        position: tuple[tuple[str, str], ...] = (("key-marker", after),) if after else ()
        query = (("versions", ""), ("encoding-type", "url"), ("prefix", prefix), ("max-keys", str(limit)))
        guard = LoopGuard(position)
        while True:
            answer = await self.bucket.executor.ask(Request(method="GET", query=(*query, *position)))
            server, host_id = answer.headers.get("server", ""), answer.headers.get("x-amz-id-2", "")
            self.is_minio = server.startswith("MinIO") or re.fullmatch("[0-9a-f]{64}", host_id) is not None
            versions, position = await run_in_steps(read_history(answer.document))
            yield [version for version in versions if version.key != after]
            if not position:
                return
            guard.advance(position)

    def bucket_at_version(self, version: ListedVersion) -> RemoteBucket:
        """Returns a view of the bucket whose object requests address this version."""
        return self.bucket.with_version(version.version)

    async def require_visible_locks(self, version: ListedVersion) -> None:
        """Raises PermissionDenied if the credentials may not read the version's retention or legal hold.

        Without that permission, HEAD and GET silently omit both, so a locked version would look unlocked.
        """
        for resource in ("retention", "legal-hold"):
            query = ((resource, ""), ("versionId", version.version))
            try:
                _ = await self.bucket.executor.ask(Request(method="GET", key=version.key, query=query))
            except DwError as error:
                if error.retryable or error.code == "remote.denied":
                    raise
