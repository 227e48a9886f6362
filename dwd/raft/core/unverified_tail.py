"""Protects a group from a replica that may have lost the end of its log.

After a crash, recovery may truncate the last batch, although it may have been synced and acknowledged. The replica's
log tail is then called unverified.

Such a replica may lack entries that it acknowledged. It cannot have forgotten a vote, because a vote is written twice
before it is sent (`outbox.py`). Until its tail is verified, it accepts entries but acknowledges none. Its heartbeat
replies confirm no reads, and it marks its votes as `doubtful`. The tail is verified in one of three ways:

a. **A leader confirms it.** After its restart, the replica sends a ReadRequest with `doubtful` set. The leader forgets
   the replica's old acknowledgments, and notes its own last index. It then has a majority confirm its leadership,
   without counting unverified replicas. The tail is verified once the replica's log matches up to the noted index.
   That index covers everything that the replica acknowledged to this leader. The replica cannot have acknowledged
   entries of a later term either. A later leader's majority would overlap the confirming majority, and the shared
   voter would have refused to confirm.
b. **Its vote helped elect the leader.** The replica first voted in this term after its restart, and the leader reports
   that it won with this vote. The report is a refused ReadReply with an index. The election thus happened after the
   restart. By the rule below, its winner had every entry that was ever committed.
c. **It becomes leader.**

**Doubtful votes.** A candidate wins with a majority of votes from verified replicas, since one of them has each
committed entry. It also wins with the votes of *all* voters. Its log is then at least as up-to-date as any other, so
waiting could recover nothing more. After a power loss, a cluster therefore recovers by itself once all voters are back.

If one voter is missing and the verified ones are no majority, the group waits, and `NodeStatus.tail_doubt` shows why.
If that voter is gone for good, an operator must recover the group. One replica then continues under a new ID, with a
new, verified log (`dwd.raft.quorum_loss.sole_voter`).

Hazard: the host must remember the unverified tail across restarts, until it sees `Effects.tail_confirmed`.
"""

from dwd.base.ids import LogIndex
from dwd.raft.core.messages import AppendReply, ReadReply, ReadRequest
from dwd.raft.core.state import State
from dwd.raft.core.types import NO_REPLICA, ReadId, Role

READ_ID_BITS = 62


def mark_verified(state: State) -> None:
    """Marks the tail as verified."""
    if state.doubt is not None:
        state.doubt = None
        state.outbox.tail_confirmed = True


def reset_confirmation(state: State) -> None:
    """Discards the confirmation of the log tail when the term changes, because the new leader must confirm it."""
    if state.doubt is not None:
        state.doubt.request = None
        state.doubt.confirm_at = None


def acknowledge(state: State, match: LogIndex) -> None:
    """Acknowledges the log up to `match` once that is durable. An unverified replica only reports its position."""
    state.verified = LogIndex(max(state.verified, match))
    if state.doubt is not None:
        _verify_if_matched(state)
    doubtful = state.doubt is not None
    state.send_durable(
        AppendReply(
            source=state.replica,
            target=state.feeder,
            term=state.term,
            accepted=not doubtful,
            match=LogIndex(0) if doubtful else match,
            hint_index=match,
            hint_term=state.log.term_of(match) or state.log.base.term,
        )
    )


def _verify_if_matched(state: State) -> None:
    doubt = state.doubt
    if doubt is not None and doubt.confirm_at is not None and state.verified >= doubt.confirm_at:
        mark_verified(state)


def request_tail_confirmation(state: State) -> None:
    """Asks the leader to confirm the log tail. It runs for each heartbeat that the replica receives.

    The request is repeated after the minimum election timeout, in case it or its reply was lost.
    """
    doubt = state.doubt
    if doubt is None or state.role is not Role.FOLLOWER or state.leader == NO_REPLICA:
        return
    if doubt.confirm_at is not None or (doubt.request is not None and doubt.request_ticks > 0):
        return
    doubt.request = ReadId(state.rng.bits(READ_ID_BITS) + 1)
    doubt.request_ticks = state.options.election_ticks_min
    state.send(
        ReadRequest(source=state.replica, target=state.leader, term=state.term, read=doubt.request, doubtful=True)
    )


def receive_tail_confirmation(state: State, reply: ReadReply) -> bool:
    """Handles the leader's reply to the request to confirm the log tail. Returns False for any other reply."""
    doubt = state.doubt
    if doubt is None or doubt.request != reply.read:
        return False
    if not reply.refused or (reply.index > 0 and doubt.voted_term == state.term):
        doubt.confirm_at = reply.index
        _verify_if_matched(state)
    if not reply.refused or reply.index == 0:
        doubt.request = None
    return True
