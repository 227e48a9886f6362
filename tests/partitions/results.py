"""What a fault came to, as a line of the table."""

from dataclasses import dataclass

HEADER = f"{'fault':<34}{'longest gap':>12}  seen"


@dataclass(frozen=True, kw_only=True)
class Result:
    fault: str
    seen: str
    gap_seconds: float | None = None
    wrong: tuple[str, ...] = ()

    def __str__(self) -> str:
        gap = "-" if self.gap_seconds is None else f"{self.gap_seconds:.1f} s"
        return "\n".join([f"{self.fault:<34}{gap:>12}  {self.seen}", *(f"    WRONG: {one}" for one in self.wrong)])
