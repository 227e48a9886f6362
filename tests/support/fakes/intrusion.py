"""The monitor's doors and detectors in one object, on a manual clock, with accounts in memory."""

from collections.abc import Sequence
from typing import Any

from dwd.base.errors import DwError, Unauthenticated
from dwd.base.work import run_to_completion
from dwd.features.intrusion.core.analyzer import Analyzer
from dwd.features.intrusion.core.detections import Detection, Round
from dwd.features.intrusion.core.directory import Credential, KnownNetworks
from dwd.features.intrusion.core.lockouts import Allowance, Lockouts
from dwd.features.intrusion.core.settings import policy_of
from dwd.features.intrusion.lockout_filter import LockoutFilter
from dwd.features.intrusion.middleware import UNKNOWN_KEY, IntrusionMiddleware
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Effect, Interface, Request
from tests.support.fakes.manual_clock import ManualClock

WRONG = "s3.signature_does_not_match"
HOME = "10.0.0.1"


def knock(middleware: Middleware, request: Request, who: str, failure: str = "") -> str:
    """Takes a request through a seam as a door does. Returns the code of the answer, which is empty for a success."""
    try:
        for screen in middleware.screens:
            assert screen(request) is None
        if failure:
            request.fail(Unauthenticated(failure, "refused"))
            return next((error.code for mask in middleware.masks if (error := mask(request))), failure)
        request.who = who
        for check in middleware.checks:
            assert check(request) is None
    except DwError as error:
        request.fail(error)
    finally:
        for observer in middleware.observers:
            observer(request)
    return request.code


class Watched:
    """It is the `Directory` and the `Stored` of its monitor. Nothing is judged before `passes`."""

    def __init__(self, settings: dict[str, str] | None = None) -> None:
        self.clock, self.middleware, self.judge = ManualClock(), Middleware(), Analyzer()
        self.settings = settings or {}
        self.keys: dict[str, Credential] = {}
        self.networks: dict[str, KnownNetworks] = {}
        self.allowances: list[Allowance] = []
        self.lockouts = Lockouts()
        self.findings: list[Detection] = []
        self.writes = 0
        """Records that control would have been told to change."""
        self._policy = policy_of(self, self.settings)
        self._filter = LockoutFilter(self, self._policy, self.clock)
        self.intrusion = IntrusionMiddleware(self._filter, self, b"the same in every run")
        self.intrusion.watching = True
        self.intrusion.install(self.middleware)

    def key(self, user: str, *, admin: bool = False, home: str = "", generated: bool = False) -> str:
        """Makes a key. With `home` its user works from there, and then two days pass."""
        made, now_ms = f"KEY{len(self.keys)}", self.clock.unix_ms()
        self.keys[made] = Credential(
            who=f"user/{user}", created_ms=now_ms, admin_since_ms=now_ms * admin, is_generated=generated
        )
        if home:
            self.send(made, home)
            self.passes(1)
            self.passes(2 * 86_400)
        return made

    def send(self, key: str, address: str, effect: Effect = Effect.LOOK, /, *, wrong: bool = False, **more: Any) -> str:
        known = self.keys.get(key)
        failure = UNKNOWN_KEY if key and known is None else WRONG * wrong
        request = Request(door=Interface.S3, address=address, credential=key, effect=effect, **more)
        return knock(self.middleware, request, known.who if known else "", failure)

    def guess(self, key: str, address: str, times: int = 1) -> None:
        """Fails so often, and lets a second pass."""
        for _ in range(times):
            self.send(key, address, wrong=True)
        self.passes(1)

    def passes(self, seconds: float) -> None:
        """Moves the clock, and runs one round."""
        self.clock.advance(seconds)
        now_ms = self.clock.unix_ms()
        round_ = Round(
            now_ms=now_ms, policy=self._policy, directory=self, lockouts=self.lockouts, allowances=self.allowances
        )
        run_to_completion(self.judge.analyze(round_, [self.intrusion.activity.drain_report()]))
        self.networks |= round_.learnt
        self.writes += len(round_.learnt) + len(self.lockouts.changes)
        self.lockouts.changes.clear()
        self.findings += [one for one in round_.findings if self.judge.should_record(one, self.clock.monotonic())]
        self._filter.update(self._policy, self.lockouts.list_active(0), self.allowances)

    def told(self) -> list[str]:
        return [f"{one.detector} {one.answer} {one.subject}" for one in self.findings]

    def setting(self, name: str) -> str:
        return self.settings.get(name.removeprefix("security."), "")

    def credential(self, claimed: str) -> Credential | None:
        return self.keys.get(claimed)

    def admins(self) -> Sequence[Credential]:
        return [one for one in self.keys.values() if one.admin_since_ms]

    def owner(self, bucket: str) -> str:
        """A bucket is named after its owner: "ann-1"."""
        return f"user/{bucket.partition('-')[0]}"

    def familiar(self, who: str) -> KnownNetworks:
        return self.networks.get(who, KnownNetworks())
