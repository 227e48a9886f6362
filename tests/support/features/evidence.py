"""Sample audit exports, compliance reports and evidence packages."""

from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Mapping, Sequence
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from dwd.base.formats.compliance import CheckId, Framework, State
from dwd.base.formats.evidence_packages import TRAIL
from dwd.base.units import DAY_MS
from dwd.features.compliance.enforcement.core.history import CheckStatus, StatePeriod
from dwd.features.compliance.reports.core.assessment import build_assessment, build_period_report
from dwd.features.compliance.reports.core.report import Origin, Period, Report, Sample
from dwd.features.compliance.reports.library import load_control_library
from dwd.features.compliance.reports.package_writer import Member, member_from_bytes, stream_zip_package

GOLDEN = Path(__file__).parents[2] / "unit/features/audit/retention/testdata"
KEY = Ed25519PrivateKey.from_private_bytes(bytes(32))
FILES = {TRAIL: b"records\n", "incidents/i1.json": b"{}"}


def pieces(members: Iterable[Member], key: Ed25519PrivateKey = KEY) -> AsyncGenerator[bytes]:
    async def sign(message: bytes) -> bytes:
        return key.sign(message)

    async def each() -> AsyncIterator[Member]:
        for member in members:
            yield member

    return stream_zip_package(each(), {"by": "ann"}, sign, unix_ms=1_700_000_000_000)


async def package(key: Ed25519PrivateKey = KEY) -> bytes:
    return b"".join([piece async for piece in pieces([member_from_bytes(*pair) for pair in FILES.items()], key)])


START = 20_000 * DAY_MS
PERIOD = Period(from_unix_ms=START, to_unix_ms=START + 100 * DAY_MS)


def days(first: float, last: float, state: State = State.ENFORCED, why: str = "") -> StatePeriod:
    return StatePeriod(from_ms=START + int(first * DAY_MS), to_ms=START + int(last * DAY_MS), state=state, why=why)


def made(
    spans: Mapping[CheckId, Sequence[StatePeriod]],
    framework: Framework = Framework.SOC2,
    *,
    text: str = "ann",
    standings: Sequence[CheckStatus] = (),
) -> Report:
    """Every check that is not named was enforced throughout."""
    now = build_assessment(load_control_library(), framework, text, standings)
    history = {**dict.fromkeys(CheckId, (days(0, 100),)), **spans}
    samples = {one.name: (Sample(unix_ms=START, text=text),) for one in now.evidence}
    origin = Origin(cluster="c0ffee", version="1", by=text, made_unix_ms=PERIOD.to_unix_ms)
    return build_period_report(now, history, samples, period=PERIOD, origin=origin)
