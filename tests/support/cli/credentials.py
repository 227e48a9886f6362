"""Writes dwctl's certificates."""

from dataclasses import dataclass

from dwctl.context import ClusterContext
from dwd.net.pki.credentials import Credential
from dwd.runtime.clock import SystemClock

DAY_MS = 86_400_000


@dataclass
class Moved:
    """The machine's clock, some days off."""

    days: float = 0

    def monotonic(self) -> float:
        return SystemClock().monotonic()

    def unix_ms(self) -> int:
        return SystemClock().unix_ms() + int(self.days * DAY_MS)


def write(context: ClusterContext, made: Credential) -> None:
    for path, content in (
        (context.authority, made.authority),
        (context.certificate, made.certificate),
        (context.key, made.key),
    ):
        path.write_bytes(content)
        path.chmod(0o600)
