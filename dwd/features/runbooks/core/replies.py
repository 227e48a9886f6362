"""Authorizes approvals, answers and script results for waiting steps, and applies them."""

from dataclasses import replace

from dwd.base.errors import Conflict, InvalidArgument, PermissionDenied
from dwd.base.escaping import quote_for_shell
from dwd.base.units import counted
from dwd.features.runbooks.core.admin_port import Actor
from dwd.features.runbooks.core.interpreter import TEXT_BYTES_MAX, mark_failed, mark_in_doubt
from dwd.features.runbooks.core.model import Action, Entry, Reply, State, clip_text
from dwd.features.runbooks.core.secrecy import check_secret_fields
from dwd.features.runbooks.core.templates import as_text
from dwd.meta.core.control.rows import Role

VERDICTS = ("done", "again", "fail")
"""The possible answers for a step whose outcome is unknown."""
COMMENT_BYTES_MAX = 500
APPROVAL, ANSWER, SCRIPT = "approval", "answer", "script"


def pending_input(entry: Entry) -> str:
    """Returns the kind of input that the step is waiting for: APPROVAL, ANSWER, SCRIPT, or "" for none."""
    if entry.state not in {State.WAITING, State.DOUBTFUL} or apply_replies(entry) is not None:
        return ""
    if entry.state is State.DOUBTFUL or entry.action is Action.ASK:
        return ANSWER
    return APPROVAL if entry.action is Action.APPROVE else SCRIPT


def is_script_running(entry: Entry) -> bool:
    """Returns whether a dwctl process has reserved the step's script and not yet reported its result."""
    return entry.claimed and pending_input(entry) == SCRIPT


def allowed_answers(entry: Entry) -> tuple[str, ...]:
    if entry.state is State.DOUBTFUL:
        return VERDICTS
    return tuple(map(as_text, entry.input.get("choices", ()))) if entry.action is Action.ASK else ()


def describe_next_action(entry: Entry, job: str) -> str:
    """Returns what a person has to do for the step to go on, if anything."""
    want, place = pending_input(entry), f"--step {quote_for_shell(entry.path)}"
    if want == APPROVAL:
        missing = counted(entry.input["count"] - len(entry.replies), "more operator")
        return f"{missing} with role {entry.input['role']} must approve: dwctl runbook approve {job} {place}"
    if want == ANSWER:
        answers = "|".join(map(quote_for_shell, allowed_answers(entry))) or "TEXT"
        return f"answer with: dwctl runbook answer {job} {answers} {place}"
    if is_script_running(entry):
        return f"dwctl is running the script; if that process died: dwctl runbook answer {job} done|again|fail {place}"
    if want == SCRIPT:
        return f"whoever started the run must run the script: dwctl runbook status {job} --follow --allow-scripts"
    return ""


def add_approval(entry: Entry, starter: Actor, actor: Actor, reply: Reply) -> Entry:
    """Adds an approval or a refusal. Raises Conflict, PermissionDenied."""
    _require_pending_input(entry, APPROVAL)
    if actor.role < Role[entry.input["role"].upper()]:
        message = f"approving {entry.path} requires the role {entry.input['role']}"
        raise PermissionDenied("runbook.role", message, hint="run `dwctl operator list` to see who has that role")
    if not actor.person or not starter.person:
        message = "cannot determine who created the token that started this run or the token that approves it"
        raise PermissionDenied("runbook.four_eyes", message, hint="use a token created by an operator")
    if actor.person == starter.person:
        message = f"{starter.person} started this run and cannot approve it, even with a token"
        raise PermissionDenied("runbook.four_eyes", message, hint="ask another operator to approve")
    if reply.agrees and any(earlier.person == actor.person for earlier in entry.replies):
        raise Conflict(
            "runbook.approved", f"{actor.person} has already approved", hint="ask another operator to approve"
        )
    return replace(entry, replies=(*entry.replies, replace(reply, text=clip_text(reply.text, COMMENT_BYTES_MAX))))


def add_answer(entry: Entry, starter: Actor, actor: Actor, reply: Reply) -> Entry:
    """Adds an operator's answer to a waiting step.

    The operator needs at least the role of whoever started the run, because the answer affects what runs with that
    person's rights. A step whose script is running also accepts an answer, because only a person can know that the
    script's dwctl process has died.
    """
    if is_script_running(entry):
        entry = mark_in_doubt(entry, "the script did not report a result")
    _require_pending_input(entry, ANSWER)
    if actor.role < starter.role:
        message = f"answering in this run requires the role {starter.role.name.lower()}"
        raise PermissionDenied("runbook.role", message, hint=f"contact {starter.name}")
    if allowed_answers(entry) and reply.text not in allowed_answers(entry):
        raise InvalidArgument("runbook.answer", f"the answer must be one of: {', '.join(allowed_answers(entry))}")
    if clip_text(reply.text, COMMENT_BYTES_MAX) != reply.text.strip():
        raise InvalidArgument("runbook.answer", f"an answer must be text of at most {COMMENT_BYTES_MAX} bytes")
    check_secret_fields({"an answer": reply.text}, of_job=False)
    return replace(entry, replies=(replace(reply, text=reply.text.strip()),))


def claim_script(entry: Entry, starter: Actor, actor: Actor, reply: Reply) -> Entry:
    """Reserves the step's script for the dwctl process that will run it. A script can be reserved only once."""
    _require_starter_and_pending_script(entry, starter, actor)
    if entry.claimed:
        raise Conflict("runbook.claimed", f"the script of {entry.path} has already been claimed")
    if reply.unix_ms >= entry.tried_unix_ms + entry.timeout_ms:
        raise Conflict("runbook.not_waiting", f"the script of {entry.path} has timed out")
    return replace(entry, claimed=True)


def add_script_result(entry: Entry, starter: Actor, actor: Actor, reply: Reply) -> Entry:
    """Records the script's result and output."""
    _require_claim(entry, starter, actor)
    return replace(entry, replies=(replace(reply, text=""),), output={"output": clip_text(reply.text, TEXT_BYTES_MAX)})


def abandon_script(entry: Entry, starter: Actor, actor: Actor, _reply: Reply) -> Entry:
    """Records that the script was interrupted, so its outcome is unknown."""
    _require_claim(entry, starter, actor)
    return mark_in_doubt(entry, "the script was interrupted")


def require_attempt(entry: Entry, attempt: int) -> Entry:
    """Returns the entry. Raises Conflict if the step has been restarted since the given attempt.

    `attempt` is that attempt's start time in Unix ms, or 0 to accept any attempt.
    """
    if attempt not in {0, entry.tried_unix_ms}:
        raise Conflict("runbook.not_waiting", f"{entry.path} was restarted", hint="see `dwctl runbook status`")
    return entry


def apply_replies(entry: Entry) -> Entry | None:
    """Returns the waiting step's record with its replies applied, or None if it needs more replies."""
    if not entry.replies:
        return None
    last, done = entry.replies[-1], replace(entry, state=State.DONE, error="")
    if entry.state is State.DOUBTFUL:
        state = {"done": State.DONE, "again": State.RETRYING, "fail": State.FAILED}[last.text]
        return replace(entry, state=state, error=f"the outcome was unknown, and {last.by} answered: {last.text}")
    if entry.action is Action.RUN:
        return done if last.agrees else mark_failed(entry, "the script failed")
    if entry.action is Action.ASK:
        return replace(done, output={"answer": last.text, "by": last.by})
    if not last.agrees:
        return mark_failed(entry, f"{last.by} rejected the step. {last.text}")
    enough = len(entry.replies) >= entry.input["count"]
    return replace(done, output={"by": [reply.by for reply in entry.replies]}) if enough else None


def with_output_tail(entry: Entry) -> Entry:
    """Appends the end of a failed script's output to its error.

    The stored error is logged and visible to every role, so it omits the output.
    """
    if entry.action is Action.RUN and entry.error and entry.output:
        return replace(entry, error=f"{entry.error}: {entry.output['output'][-COMMENT_BYTES_MAX:]}")
    return entry


def _require_starter_and_pending_script(entry: Entry, starter: Actor, actor: Actor) -> None:
    if actor.name != starter.name or actor.role < starter.role:
        raise PermissionDenied("runbook.not_starter", f"only {starter.name} can run the scripts of this run")
    _require_pending_input(entry, SCRIPT)


def _require_claim(entry: Entry, starter: Actor, actor: Actor) -> None:
    _require_starter_and_pending_script(entry, starter, actor)
    if not entry.claimed:
        raise Conflict("runbook.not_claimed", f"the script of {entry.path} has not been claimed")


def _require_pending_input(entry: Entry, want: str) -> None:
    if pending_input(entry) != want:
        raise Conflict("runbook.not_waiting", f"{entry.path} has no pending {want}", hint="see `dwctl runbook status`")
