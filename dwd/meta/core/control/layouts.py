"""Applies the commands that stage, activate and retire layouts.

A layout is a numbered table that says which devices store which blocks. A staged layout waits for an operator's review.
An old layout is retired once rebalancing has moved all blocks to newer layouts.
"""

import hashlib
from typing import assert_never

from dwd.base.errors import Busy, Conflict, InvalidArgument
from dwd.base.ids import LayoutEpoch
from dwd.base.limits import COMMAND_BYTES_MAX, MESSAGE_BYTES_MAX
from dwd.base.units import KIB
from dwd.meta.core.control.commands import ApplyLayout, DropStagedLayout, RetireLayouts, StageLayout
from dwd.meta.core.control.state import Control, Part
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At, Reader

LAYOUTS_MAX = 64
"""The maximum number of layouts in use. At the limit, a new layout must wait for rebalancing to retire others."""
LAYOUT_BYTES_MAX = COMMAND_BYTES_MAX - 64 * KIB
"""The size limit of one layout, which must fit in a command."""
LAYOUTS_BYTES_MAX = MESSAGE_BYTES_MAX * 3 // 4
"""The size limit of all layouts together, which must fit in one topology reply."""


LayoutCommand = StageLayout | DropStagedLayout | ApplyLayout | RetireLayouts


def apply(control: Control, command: LayoutCommand, at: At) -> Receipt:
    match command:
        case StageLayout():
            return stage_layout(control, command, at)
        case DropStagedLayout():
            return drop_staged_layout(control, at)
        case ApplyLayout():
            return apply_layout(control, command, at)
        case RetireLayouts():
            return retire_layouts(control, command, at)
        case _:
            assert_never(command)


def stage_layout(control: Control, command: StageLayout, at: At) -> Receipt:
    _check_size(command.layout)
    _require_next_epoch(control, command.epoch)
    control.tx.run(
        "INSERT OR REPLACE INTO staged_layout VALUES (1, ?, ?, ?)", (command.epoch, command.layout, at.stamp)
    )
    control.touched.add(Part.TOPOLOGY)
    return Receipt(index=at.index, stamp=at.stamp)


def drop_staged_layout(control: Control, at: At) -> Receipt:
    existed = _drop_staged(control)
    if existed:
        control.touched.add(Part.TOPOLOGY)
    return Receipt(index=at.index, stamp=at.stamp, existed=existed)


def apply_layout(control: Control, command: ApplyLayout, at: At) -> Receipt:
    layout = _read_staged_layout(control, command) if command.staged_hash else command.layout
    _check_size(layout)
    _require_next_epoch(control, command.epoch)
    row = control.tx.row("SELECT count(*), coalesce(sum(length(layout)), 0) FROM layouts WHERE retired = 0")
    count, total_bytes = (0, 0) if row is None else row
    if not has_room_for_layout(count, total_bytes, len(layout)):
        raise Busy("meta.layouts", f"data lies by {count} layouts already; let rebalancing finish")
    control.tx.run("INSERT INTO layouts VALUES (?, ?, ?, 0)", (command.epoch, layout, at.stamp))
    _drop_staged(control)
    control.touched.add(Part.TOPOLOGY)
    return Receipt(index=at.index, stamp=at.stamp)


def retire_layouts(control: Control, command: RetireLayouts, at: At) -> Receipt:
    retiring = list_retiring_epochs(control.tx, command)
    if retiring:
        control.tx.run_many("UPDATE layouts SET retired = 1 WHERE epoch = ?", [(epoch,) for epoch in retiring])
        control.tx.run(
            "DELETE FROM layouts WHERE retired = 1 AND epoch < (SELECT max(epoch) FROM layouts WHERE retired = 1)"
        )
        control.touched.add(Part.TOPOLOGY)
    return Receipt(index=at.index, stamp=at.stamp, count=len(retiring))


def list_retiring_epochs(reader: Reader, command: RetireLayouts) -> list[LayoutEpoch]:
    """Returns the epochs of the layouts that the command would retire, oldest first."""
    live = [
        LayoutEpoch(epoch) for (epoch,) in reader.rows("SELECT epoch FROM layouts WHERE retired = 0 ORDER BY epoch")
    ]
    return [epoch for epoch in live[:-1] if epoch < command.below and epoch not in command.keep]


def has_room_for_layout(count: int, total_bytes: int, new_bytes: int) -> bool:
    """Returns whether a layout of `new_bytes` may join `count` layouts in use, which take `total_bytes`."""
    return count < LAYOUTS_MAX and total_bytes + new_bytes <= LAYOUTS_BYTES_MAX


def _read_staged_layout(control: Control, command: ApplyLayout) -> bytes:
    if command.layout:
        raise InvalidArgument("meta.layout_twice", "either what is staged is applied or what the command brings")
    row = control.tx.row("SELECT layout FROM staged_layout")
    if row is None or hashlib.sha256(row[0]).digest() != command.staged_hash:
        raise Conflict("meta.layout_staged", "what is staged is not what was shown", hint="see `dwctl layout plan`")
    staged: bytes = row[0]
    return staged


def _drop_staged(control: Control) -> bool:
    control.tx.run("DELETE FROM staged_layout")
    return control.tx.changed() > 0


def _check_size(layout: bytes) -> None:
    if not 0 < len(layout) <= LAYOUT_BYTES_MAX:
        raise InvalidArgument("meta.layout_length", f"a layout has 1 to {LAYOUT_BYTES_MAX} bytes, not {len(layout)}")


def _require_next_epoch(control: Control, epoch: LayoutEpoch) -> None:
    row = control.tx.row("SELECT coalesce(max(epoch), 0) FROM layouts")
    newest = 0 if row is None else row[0]
    if epoch != newest + 1:
        raise Conflict("meta.layout_epoch", f"the newest layout has epoch {newest}", epoch=newest)
