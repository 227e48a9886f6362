"""Handles a heartbeat, which carries the leader's commit index and the number of its latest ReadIndex round.

Heartbeats are separate from Appends and carry no entries. A backlog of Appends therefore cannot delay them and make the
leader look dead.

Source: Ongaro & Ousterhout 2014, 5.2; thesis 6.4.
"""

from dwd.raft.core import lease, relay, unverified_tail
from dwd.raft.core.messages import Heartbeat, HeartbeatReply
from dwd.raft.core.state import State


def receive_heartbeat(state: State, heartbeat: Heartbeat) -> None:
    """Adopts the leader's commit index and replies to the heartbeat.

    A replica that may have lost the end of its log in a crash replies with round 0 (`unverified_tail`). The leader does
    not count such a reply when it confirms its leadership for reads.
    """
    state.timers.election = 0
    state.held, state.fan_out = heartbeat.held, heartbeat.fan_out
    if state.doubt is None:
        state.commit_to(heartbeat.commit)
    else:
        state.commit_to(min(heartbeat.commit, state.verified))
        unverified_tail.request_tail_confirmation(state)
    state.send(
        HeartbeatReply(
            source=state.replica,
            target=heartbeat.source,
            term=state.term,
            round=heartbeat.round if state.doubt is None else 0,
            reluctant=state.hindered or not state.may_lead,
            lease=lease.grants_lease(state),
            below=relay.build_report(state) if heartbeat.roll_call else (),
        )
    )
