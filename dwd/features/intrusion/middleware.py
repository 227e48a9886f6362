"""Connects intrusion detection to a node's requests. It applies lockouts to new requests, and counts finished ones.

Hazard: this code runs for every request, so it must be fast. It looks up accounts in the cluster state only for a
failed sign-in, or for a credential that has a lockout.
"""

from collections.abc import Callable

from dwd.features.intrusion.core.activity import ONE_IN, ActivityCounts, Overwrites, Writer
from dwd.features.intrusion.core.cidr import host_and_network_of
from dwd.features.intrusion.core.directory import Directory
from dwd.features.intrusion.core.local_guesses import Link
from dwd.features.intrusion.lockout_filter import LOCKED_OUT, SLOWED, LockoutFilter
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Effect, Interface, Request
from dwd.runtime import changes
from dwd.runtime.clock import SystemClock
from dwd.runtime.observability.metrics import Audience, counter

UNKNOWN_KEY = "s3.invalid_access_key"
GUESSES = frozenset(
    {UNKNOWN_KEY, "s3.signature_does_not_match", "rest.unknown_token", "console.wrong_key", "sql.wrong_password"}
)
"""The error codes that count as guessing a secret. Clock skew and expired links or tokens do not count."""
_SETS_ACL = ("ClusterFile/SetBucketSetting", "acl")
REGRANTS = frozenset({"PutBucketPolicy", "DeleteBucketPolicy", "PutBucketAcl", "BucketConfiguration/SetBucketPolicy"})

_STOPPED = counter(
    "dwd.security.stopped",
    "Requests rejected because of a lockout or slowdown",
    "{request}",
    labels=("code",),
    needed_by=Audience.ON_CALL,
)
_STOPS = frozenset({LOCKED_OUT, SLOWED})
_READ, _WRITE, _DELETE, _LIST = Effect.READ, Effect.WRITE, Effect.DELETE, Effect.LIST
"""Aliases for members of `Effect`. Python looks up a global faster than an enum member."""


class IntrusionMiddleware:
    """Counts requests while `watching` is set. The cluster's self-test requests are passed to `on_canary` instead.

    `secret` is the key of the hash that selects which objects are tracked for signs of ransomware.
    """

    def __init__(self, lockouts: LockoutFilter, directory: Directory, secret: bytes) -> None:
        self._filter, self._directory = lockouts, directory
        self._secret, self._overwrites = secret, Overwrites(secret)
        self._clock = SystemClock()  # its times are compared with those of gateway workers
        self.activity = ActivityCounts()
        self.watching = False
        self.on_canary: Callable[[Request], None] = lambda _: None

    def install(self, middleware: Middleware) -> None:
        lockouts = self._filter
        middleware.screens.append(self.check_before_auth)
        middleware.checks.append(self.check)
        middleware.masks.append(lambda request: lockouts.mask_failure(request.credential, request.address))
        middleware.observers.insert(0, self.observe)  # it sees a request before the audit hook does
        middleware.sampling_secret = self._secret
        middleware.is_known_network = lockouts.is_known_network
        lockouts.on_follow = middleware.suspects.set
        middleware.suspects.set(lockouts.suspects)

    def check_before_auth(self, request: Request) -> None:
        if request.credential in self._filter.suspects and not self._is_spared_link(request):
            self._filter.admit(request.credential, request.address, proved=False)

    def check(self, request: Request) -> None:
        if request.credential in self._filter.suspects and not self._is_spared_link(request):
            self._filter.admit(request.credential, request.address, proved=True)

    def observe(self, request: Request) -> None:
        if not self.watching:
            return
        if request.canary:
            self.on_canary(request)
        elif request.code in _STOPS:
            _STOPPED.add(request.count, code=request.code)
        elif request.unproven and not request.who:
            self._count_failure(request)
        elif request.who or request.bucket:  # skips probes, which would keep an idle cluster sending reports
            self._count_use(request)

    def _is_spared_link(self, request: Request) -> bool:
        link = _read_link(request)
        return link is not None and self._filter.spares_link(request.credential, request.address, link)

    def _count_use(self, request: Request) -> None:
        who, effect, bucket = request.who, request.effect, request.bucket
        deleted, regranted, scrambled = False, False, 0
        if not request.code:
            if (effect is _READ and request.size) or effect is _WRITE:
                if request.followed or self._overwrites.is_tracked(request.key):
                    scrambled = self._track_objects(request)
            else:
                deleted, regranted = (
                    effect is _DELETE,
                    request.action in REGRANTS or (request.action, request.target) == _SETS_ACL,
                )
        changes.notify()
        harmful = deleted or regranted or scrambled > 0
        use = self.activity.get_or_add_row(
            who, who and request.credential, request.address, bucket, request.presigned, harmful
        )
        if request.whole is None or request.whole.effect is Effect.QUERY:  # its parts stand for requests
            use.requests += request.count
        if harmful:
            use.deletes += deleted * request.count
            use.scrambled += scrambled
            use.regranted |= regranted
        elif effect is _LIST:
            use.listed = True

    def _track_objects(self, request: Request) -> int:
        """Records a read or write, and returns the estimated number of objects that this request encrypted.

        A read that is reported late can reveal an overwrite. That counts against the credential that wrote.
        """
        who, bucket, scrambled = request.who, request.bucket, 0
        objects = {request.key: request.sample} if request.followed is None else request.followed
        for key, sample in objects.items():
            at = request.followed_at[key] if request.followed_at else self._clock.monotonic()
            if request.effect is _WRITE:
                caller = Writer(
                    credential=who and request.credential, address=request.address, presigned=request.presigned
                )
                scrambled += self._overwrites.track_write(who, bucket, key, sample, at=at, writer=caller)
            elif writer := self._overwrites.track_read(who, bucket, key, at):
                use = self.activity.get_or_add_row(
                    who, writer.credential, writer.address, bucket, writer.presigned, harmful=True
                )
                use.scrambled += ONE_IN
        return scrambled

    def _count_failure(self, request: Request) -> None:
        """Counts a failed sign-in if its error code is in GUESSES.

        It relies on the error code rather than on this node's list of keys. A valid key may not have been replicated to
        this node yet, and must not count as a guess.
        """
        if request.code in GUESSES and (address := host_and_network_of(request.address)[0]):
            exists = request.code != UNKNOWN_KEY and self._directory.credential(request.credential) is not None
            if exists and not self._filter.count_guess(request.credential, request.address, _read_link(request)):
                return
            self.activity.record_failure(address, request.credential, exists=exists)
            changes.notify()


def _read_link(request: Request) -> Link | None:
    """Returns the presigned URL, or None if the request could be authenticated by anything else."""
    if request.door is not Interface.S3 or "authorization" in request.headers or request.action == "PostObject":
        return None
    signatures = [request.query[name] for name in ("X-Amz-Signature", "Signature") if name in request.query]
    return Link(signature=signatures[0], host=request.headers.get("host", "")) if len(signatures) == 1 else None
