"""The types with which the users' pages are declared and written."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import field, replace

from dwd.api.console.context import UserServices
from dwd.api.console.page import Arguments, Done, Values
from dwd.api.console.user_site.s3_client import LocalS3Client
from dwd.api.console.user_site.sessions import UserSession, UserSessions
from dwd.api.rest.core.problems import build_problem_document
from dwd.api.rest.mounts import MountRequest
from dwd.api.s3.exchange import Reply
from dwd.base.errors import Busy, DwError, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.validation.rates import Rates
from dwd.net.middleware.chain import Middleware
from dwd.objects.authentication import Credential
from dwd.objects.authorisation import BucketAccess, load_bucket_access
from dwd.objects.core.names import BUCKET_NAME, KEY
from dwd.objects.values import Caller


@frozen
class UserView:
    """One request of a user who has signed in."""

    services: UserServices
    middleware: Middleware
    sessions: UserSessions
    creations: Rates
    session: UserSession
    credential: Credential
    s3: LocalS3Client
    incoming: MountRequest
    path: str
    arguments: Arguments

    @property
    def bucket(self) -> str:
        BUCKET_NAME.check(self.arguments["bucket"])
        return self.arguments["bucket"]

    @property
    def key(self) -> str:
        """The object's key. It is never empty, since the S3 request would then address the bucket."""
        if not self.arguments["key"]:
            hint = "select an object in its bucket"
            raise InvalidArgument("console.no_key", "the URL does not specify an object", hint=hint)
        KEY.check(self.arguments["key"])
        return self.arguments["key"]

    @property
    def caller(self) -> Caller:
        return replace(self.credential.caller, facts=self.s3.build_facts())

    async def load_access(self) -> BucketAccess:
        """Returns the rules of the bucket, by which a page chooses its buttons. Raises NotFound."""
        deadline = self.services.node.deadline()
        return await load_bucket_access(self.services.objects, self.caller, self.bucket, deadline=deadline)

    def limit_creation(self) -> None:
        """Raises Busy if the user creates keys, links or jobs too fast. Each is a write to the control Raft group."""
        if self.creations.take(self.credential.who, self.services.node.clock.monotonic()):
            raise Busy("console.attempts", "you have created too many keys, links or restores", hint="wait a minute")


@frozen
class Content:
    """The arguments of a template's macro `page`, and of the macro of each part."""

    values: Values = field(default_factory=dict)
    parts: Mapping[str, Values] = field(default_factory=dict)
    buttons: Mapping[str, bool] = field(default_factory=dict)
    """Which buttons to show. Templates that operators also use name them by the admin API's methods."""


@frozen
class TemplateView:
    """What templates get as `view`."""

    path: str
    arguments: Arguments
    buttons: Mapping[str, bool]
    is_operator: bool = False

    def may(self, what: str) -> bool:
        return self.buttons.get(what, False)


@frozen
class UserPage:
    """Declares a page. See `dwd.api.console.page.Page` for the fields."""

    path: str
    title: str
    template: str
    load: Callable[[UserView], Awaitable[Content]]
    actions: Mapping[str, Callable[[UserView, Arguments], Awaitable[Done]]] = field(default_factory=dict)
    files: tuple[str, ...] = ()


Handler = Callable[[UserView], Awaitable[Reply]]


def simplify_error(error: DwError) -> DwError:
    """Words an error for a user: without the cluster's internals, the names of policies, or dwctl commands."""
    if error.code == "objects.access_denied":
        return DwError(error.code, "you do not have permission for this", hint="ask an administrator for access")
    if error.code == "s3.temporary_redirect":
        return DwError(error.code, "another region serves this bucket", hint="use the console of that region")
    message = build_problem_document(error, "", for_operator=False)["detail"]
    if error.code.startswith(("console.", "objects.precondition_failed")):
        message = error.message
    is_for_operators = "dwctl" in error.hint or (error.retryable and message != error.message)
    return DwError(
        error.code, message, hint="ask an administrator if you need help" if is_for_operators else error.hint
    )
