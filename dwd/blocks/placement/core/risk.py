"""Finds the reasons to reject a layout change, and the warnings to show before it is confirmed.

A redundancy profile guarantees to survive as many device failures as it has parity fragments. With too few nodes, it
survives fewer node failures. A change is rejected if it lowers the number of tolerated device or node failures, and the
new number is below that guarantee. Lower tolerance of zone or rack failures causes only a warning.
"""

from collections.abc import Iterator
from dataclasses import astuple, fields

from dwd.blocks.placement.core.movement import Losses, Movement, Survival

_HARD = frozenset({"nodes", "devices"})


def list_refusal_reasons(movement: Movement) -> tuple[str, ...]:
    """Returns the reasons to reject the layout change unless an operator forces it."""
    return tuple(text for survival in movement.survivals for text in _describe_tolerance_drops(survival, hard=True))


def list_layout_warnings(movement: Movement) -> tuple[str, ...]:
    """Returns warnings about lower zone or rack tolerance, and about lower tolerance if the move stalls."""
    messages = [text for survival in movement.survivals for text in _describe_tolerance_drops(survival, hard=False)]
    for survival in movement.survivals:
        if survival.during is not None and survival.at_worst is not None:
            messages += describe_stall_risks(survival.profile.name, survival.during, survival.at_worst)
        elif survival.before is None and survival.after.devices < survival.profile.parity:
            messages.append(
                f"{survival.profile.name}: too few devices to survive {survival.profile.parity} losses; it "
                f"survives {survival.after.devices}"
            )
    return tuple(messages)


def _describe_tolerance_drops(survival: Survival, *, hard: bool) -> Iterator[str]:
    if survival.before is None:
        return
    promise = survival.profile.parity
    for level, before, after in _zip_tolerances(survival.before, survival.after):
        if (level in _HARD) is hard and after < min(before, promise):
            name = survival.profile.name
            yield f"{name}: tolerated losses of {level} drop from {before} to {after} (promised: {promise})"


def describe_stall_risks(name: str, during: Losses, at_worst: Losses) -> Iterator[str]:
    """Yields warnings about the tolerance lost if devices stop accepting data during the move."""
    levels_by_drop: dict[tuple[int, int], list[str]] = {}
    for level, normal, worst in _zip_tolerances(during, at_worst):
        if worst < normal and level in _HARD:
            levels_by_drop.setdefault((normal, worst), []).append(level)
    for (normal, worst), levels in levels_by_drop.items():
        yield (
            f"{name}: if a device stops accepting data during the move, tolerated losses of "
            f"{' and '.join(levels)} may drop from {normal} to {worst} until the move resumes"
        )


def _zip_tolerances(first: Losses, second: Losses) -> Iterator[tuple[str, int, int]]:
    """Yields each kind of failure domain with its tolerated losses in `first` and in `second`.

    Racks are omitted if their numbers equal the numbers for zones.
    """
    for field, before, after in zip(fields(Losses), astuple(first), astuple(second), strict=True):
        if field.name != "racks" or (before, after) != (first.zones, second.zones):
            yield field.name, before, after
