"""What happened in one run, and the first promise that was broken."""

import asyncio
import zlib
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field


@dataclass(slots=True, kw_only=True)
class Report:
    """`digest` covers every event and its time. `checker` stays empty while all promises hold."""

    tell: Callable[[str], None] | None = None
    counts: Counter[str] = field(default_factory=Counter)
    digest: int = 0
    seconds: float = 0.0
    checker: str = ""
    message: str = ""

    def note(self, where: str, what: str, how: str = "", *, detail: object = "") -> None:
        """Notes an event. Its `detail` may hold random keys, so it is only told."""
        self.seconds = asyncio.get_running_loop().time()
        line = f"{self.seconds:10.6f} {where} {what} {how}"
        self.counts[f"{what} {how}".strip()] += 1
        self.digest = zlib.crc32(line.encode(), self.digest)
        if self.tell is not None and not self.checker:
            self.tell(f"{line} {detail}")

    def fail(self, checker: str, message: str) -> None:
        """Notes a broken promise, unless it follows another."""
        if not self.checker:
            self.checker, self.message = checker, message
