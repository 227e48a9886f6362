"""Defines what MinIO's admin calls and event listeners need from a node. Gateway workers forward both."""

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any

from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.core.sigv4 import parse_credentials
from dwd.base.admission import Admission
from dwd.base.errors import DwError, PermissionDenied
from dwd.base.frozen import frozen
from dwd.objects.authentication import Credential, Credentials
from dwd.objects.iam.sessions import SESSION_PREFIX

if TYPE_CHECKING:
    from dwd.objects.context import Context
    from dwd.objects.notifications.live_feed import LiveFeed

SESSION_TOKEN = "x-amz-security-token"  # noqa: S105 - the name of a header


@frozen
class MinioServices:
    objects: Context
    credentials: Credentials
    feed: LiveFeed
    admission: Callable[[], Admission]
    load_admin: Callable[[], Awaitable[Any]]
    """Loads `dwd.api.iam.minio.admin_api.MinioAdminApi`."""

    def may_have_bucket(self, name: str) -> bool:
        try:
            return self.objects.meta.view.bucket(name) is not None
        except DwError:
            return True

    def read_signing_key_id(self, head: RequestHead) -> str:
        """Returns the ID in a version 4 signature. For a session, it differs from the caller's access key."""
        now_seconds = self.objects.clock.unix_ms() // 1_000
        return parse_credentials(head, now_seconds=now_seconds, region=None, default_payload="").access_key

    async def find_credential(self, key_id: str, head: RequestHead) -> Credential:
        """Returns the present state of the credential that signed a request. Raises PermissionDenied if it ended."""
        if key_id.startswith(SESSION_PREFIX):
            credential = await self.credentials.find_session(key_id, head.headers.get(SESSION_TOKEN, ""))
        else:
            credential = await self.credentials.find(key_id)
        if credential is None:
            raise PermissionDenied("objects.access_denied", "The access key is no longer valid.")
        return credential
