"""Keeps runbooks from dwd 1.1 working when they use the status field `fully_redundant` to wait for repair.

Since 1.2, that field is also false while data is configured to have a single copy. Repair never adds copies to such
data, so an old runbook would wait until its timeout. This module rewrites such waits to use the field's old meaning.

A runbook does not state which release it was written for, so the purpose of a check step is inferred from its position.
A check counts as a wait for repair if both of these are true:
* an earlier step moved data;
* the next action, if there is one, has its own safety checks.

Any other check is left unchanged, because it may exist to stop the runbook while data has only one copy. With the
setting `heal.fully_redundant`, an operator can instead choose one release's meaning for every check.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from dwd.features.runbooks.core.model import Action, Step, flatten_steps

_MOVING_JOBS = frozenset({"device.drain", "node.replace"})
_SAFE_JOBS = _MOVING_JOBS | {"cluster.verify", "device.retire"}
_FULLY_REDUNDANT = frozenset({"result.redundancy.fully_redundant", "result.redundancy.fully_redundant==true"})
_REPAIRED = (
    "result.redundancy.blocks_degraded == 0 && result.health != 'unavailable'"
    " && (result.redundancy.meaning != 'protected' || result.redundancy.fully_redundant == true)"
)


def update_repair_waits(steps: Sequence[Step]) -> tuple[Step, ...]:
    """Returns the steps, with the checks that wait for repair rewritten to 1.1's meaning of `fully_redundant`."""
    ordered = list(flatten_steps(steps))
    waits = {step.id for i, step in enumerate(ordered) if _waits_for_repair(step, ordered[:i], ordered[i + 1 :])}
    return tuple(_rewrite_waits_in_step(step, waits) for step in steps)


def _waits_for_repair(step: Step, before: Sequence[Step], after: Sequence[Step]) -> bool:
    if step.verb != "Admin/ClusterStatus" or not step.timeout_ms:
        return False
    guarded = next((later for later in after if later.action in {Action.DO, Action.RUN, Action.ASK}), None)
    is_safe = guarded is None or (guarded.verb in _SAFE_JOBS and not guarded.force)
    return is_safe and any(earlier.verb in _MOVING_JOBS for earlier in before)


def _rewrite_waits_in_step(step: Step, waits: Collection[str]) -> Step:
    terms = step.expect.split("&&")
    if step.id in waits:
        terms = [_REPAIRED if "".join(term.split()) in _FULLY_REDUNDANT else term for term in terms]
    return replace(
        step,
        expect="&&".join(terms),
        children=tuple(_rewrite_waits_in_step(child, waits) for child in step.children),
        on_failure=update_repair_waits(step.on_failure),
        undo=update_repair_waits(step.undo),
    )
