"""Checks time-based one-time codes, and limits how fast they can be guessed.

Source: RFC 6238. Section 5.2 forbids accepting a code twice. RFC 4226, section 7.3, describes the growing delay.
"""

import hmac
import math
from dataclasses import replace

from cryptography.hazmat.primitives.hashes import SHA1
from cryptography.hazmat.primitives.twofactor.totp import TOTP

from dwd.base.errors import Busy, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.units import HOUR_SECONDS, counted

DIGITS, STEP_SECONDS, SECRET_BYTES = 6, 30, 20
FAILURES_BEFORE_DELAY = 5
DELAY_SECONDS_MAX = HOUR_SECONDS


@frozen
class Enrollment:
    """The state of one person's authenticator, without its secret."""

    created_ms: int
    used_step: int = 0
    """The time step of the last accepted code. Only codes of later steps are accepted."""
    failures: int = 0
    """The number of wrong codes since the last accepted one."""
    tried_ms: int = 0


def build_generator(secret: bytes) -> TOTP:
    return TOTP(secret, DIGITS, SHA1(), STEP_SECONDS)  # noqa: S303 - many authenticator apps know only HMAC-SHA-1


def try_code(state: Enrollment, secret: bytes, code: str, now_ms: int) -> Enrollment:
    """Returns the state after an attempt, in which `failures` is 0 only if the code was accepted.

    The authenticator's clock may be off by one step. Raises InvalidArgument, and Busy while attempts are delayed.
    """
    digits = "".join(code.split())
    if len(digits) != DIGITS or not (digits.isascii() and digits.isdecimal()):
        raise InvalidArgument("totp.malformed", f"a code has {DIGITS} digits", hint="copy it from your authenticator")
    _require_delay_over(state, now_ms)
    generator, current = build_generator(secret), now_ms // 1_000 // STEP_SECONDS
    for step in (current + 1, current, current - 1):
        if step > state.used_step and hmac.compare_digest(generator.generate(step * STEP_SECONDS), digits.encode()):
            return replace(state, used_step=step, failures=0, tried_ms=now_ms)
    return replace(state, failures=state.failures + 1, tried_ms=now_ms)


def merge_attempts(stored: Enrollment, unsaved: Enrollment | None) -> Enrollment:
    """Adds the attempts that a node could not save to the stored state."""
    if unsaved is None or unsaved.created_ms != stored.created_ms:
        return stored
    newer = stored if stored.tried_ms > unsaved.tried_ms else unsaved
    return replace(newer, used_step=max(stored.used_step, unsaved.used_step))


def _require_delay_over(state: Enrollment, now_ms: int) -> None:
    if state.failures < FAILURES_BEFORE_DELAY:
        return
    delay_seconds = min(STEP_SECONDS * 2 ** (state.failures - FAILURES_BEFORE_DELAY), DELAY_SECONDS_MAX)
    if (wait := math.ceil(delay_seconds - (now_ms - state.tried_ms) / 1_000)) > 0:
        hint = f"wait {counted(wait, 'second')}, or ask an admin to run `dwctl compliance totp remove`"
        raise Busy("totp.attempts", "too many wrong codes", hint=hint, retry_after_seconds=wait)
