"""What is counted of the console. The admin listener counts its requests, as the operation "console"."""

from __future__ import annotations

from dwd.observability import metrics
from dwd.observability.metrics import Audience

_SIGN_INS = metrics.counter(
    "dwd.console.sign_ins",
    "Attempts to sign in to the console, by outcome",
    "{attempt}",
    labels=("outcome",),
    needed_by=Audience.AUDITORS,
)


def signed_in(outcome: str) -> None:
    """`outcome` is "accepted" or "refused"."""
    _SIGN_INS.add(1, outcome=outcome)
