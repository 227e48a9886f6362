"""Implements the Paxos acceptor for each key of a strongly consistent bucket.

Invariants:
* an acceptor promises each ballot only once. So two proposers that pick the same ballot cannot both get a majority;
* accepting a ballot adds a notice to the table `news` for each region that stores the bucket's data. The notice stays
  until that region has applied this ballot or a later one.
"""

import json
from dataclasses import replace

from dwd.base.crdt.clock import check_clock_skew
from dwd.base.errors import InvalidArgument
from dwd.base.ids import stamp_ms
from dwd.base.strong_buckets import PactState, strong_changing_error
from dwd.base.versions import DRAFTED
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.outbox import pending_events
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.strong import bucket_configs, drafts
from dwd.meta.core.shard.strong.commands import AdoptVotes, CastVote, ClearNews, EnactDecree
from dwd.meta.core.shard.strong.rows import VERDICTS_MAX, Decree, DraftVerdict, Fate, KeyVote
from dwd.meta.core.tx import At, Reader, Tx

_FIND = "SELECT promised, accepted, chosen, shown, decree FROM votes WHERE era = ? AND key = ?"
_ANNOUNCE = "INSERT OR REPLACE INTO news VALUES (?, ?, ?, ?)"
_NUMBER_MAX = DRAFTED >> 2
"""The upper bound on write IDs (dots) and ballots. It leaves room, so that a higher number always exists."""
_AHEAD_MS_MAX = 15 * 60_000
"""The limit on how far a Paxos value's timestamps may be ahead of the local clock.

A limit is needed because a value from the future pushes forward the timestamps of all later writes to its bucket. The
limit is generous, so that a region with a slow clock can still read.
"""


def voted(vote: KeyVote, ballot: int, decree: Decree | None) -> KeyVote | None:
    """Returns the acceptor's state after a promise, or after accepting `decree`. Returns None for a rejection."""
    if decree is None:
        return replace(vote, promised=ballot) if ballot > vote.promised else None
    return replace(vote, promised=ballot, accepted=ballot, decree=decree) if ballot >= vote.promised else None


def cast_vote(tx: Tx, command: CastVote, at: At) -> Receipt:
    """Handles a Paxos prepare or accept for one key."""
    pact = bucket_configs.require(tx, command.bucket, command.era)
    if command.draft and pact.state is PactState.CLOSING:
        raise strong_changing_error(command.bucket)
    _validate_ballot(command.ballot, command.decree or Decree(), at)
    check_clock_skew(command.draft, at.stamp)
    before = find(tx, pact.era, command.key)
    after = voted(before, command.ballot, command.decree)
    if after is None:
        return Receipt(index=at.index, stamp=at.stamp, count=before.promised)
    _store_vote(tx, pact.era, command.key, after)
    if command.decree is not None:
        news = [(pact.era, region, command.key.encode(), command.ballot) for region in pact.holders]
        tx.run_many(_ANNOUNCE, news)
    return Receipt(index=at.index, stamp=at.stamp, existed=True, count=after.promised)


def apply_chosen_value(shard: Shard, command: EnactDecree, at: At) -> Receipt:
    """Applies a value that Paxos has chosen. A chosen value is safe to accept even after a higher promise."""
    pact, ballot = bucket_configs.require(shard.tx, command.bucket, command.era), command.ballot
    _validate_ballot(ballot, command.decree, at)
    vote = find(shard.tx, pact.era, command.key)
    if ballot > vote.accepted:
        vote = replace(vote, promised=max(vote.promised, ballot), accepted=ballot, decree=command.decree)
    if (
        shard.own_region_if_replicated(pact.bucket) in pact.holders
        and bucket_configs.config_epoch_of(shard, pact.bucket) == pact.era
    ):
        sent = pending_events.emit_decided_events(shard, pact.bucket, command.key.encode(), command.decree)
        if ballot > vote.shown and drafts.publish_value(
            shard, pact.bucket, command.key, command.decree, at, notifies=not sent
        ):
            vote = replace(vote, shown=ballot)
        drafts.drop_decided(shard, pact.bucket, command.key, command.decree, at)
    _store_vote(shard.tx, pact.era, command.key, replace(vote, chosen=max(vote.chosen, ballot)))
    return Receipt(index=at.index, stamp=at.stamp, existed=vote.shown >= ballot)


def adopt(tx: Tx, command: AdoptVotes, at: At) -> None:
    """Merges another acceptor's votes into the local ones.

    If this region has not applied an accepted ballot, a notice of that ballot is stored in the table `news`. That is
    needed because the other acceptors may already have deleted their notices.
    """
    pact = bucket_configs.require(tx, command.bucket, command.era)
    for entry in command.votes:
        _validate_ballot(entry.vote.promised, entry.vote.decree, at)
        if not 0 <= entry.vote.chosen <= entry.vote.accepted <= entry.vote.promised:
            raise InvalidArgument("geo.malformed", "the ballots of a vote are out of order")
    for entry in command.votes:
        before, remote = find(tx, pact.era, entry.key), entry.vote
        after = replace(
            before, promised=max(before.promised, remote.promised), chosen=max(before.chosen, remote.chosen)
        )
        behind = [region for region in pact.holders if region == command.region and before.shown < before.accepted]
        if remote.accepted > before.accepted:
            after, behind = replace(after, accepted=remote.accepted, decree=remote.decree), list(pact.holders)
        if after != before:
            _store_vote(tx, pact.era, entry.key, after)
        for region in behind:
            tx.run(_ANNOUNCE, (pact.era, region, entry.key.encode(), after.accepted))


def delete_ballot_notices(tx: Tx, command: ClearNews) -> None:
    """Deletes the notices of ballots that a region has applied."""
    bucket_configs.require(tx, command.bucket, command.era)
    for notice in command.news:
        parameters = (command.era, command.region, notice.key.encode(), notice.ballot)
        tx.run("DELETE FROM news WHERE era = ? AND region = ? AND key = ? AND ballot <= ?", parameters)


def find(reader: Reader, era: int, key: str) -> KeyVote:
    """Returns the acceptor's state for a key. The state is empty if nobody has voted on the key."""
    row = reader.row(_FIND, (era, key.encode()))
    if row is None:
        return KeyVote()
    dot, vector, etag, draft, floor, outcomes = json.loads(row[4])
    fates = tuple(DraftVerdict(draft=draft_dot, fate=Fate(fate)) for draft_dot, fate in outcomes)
    decree = Decree(dot=dot, vector=tuple(vector), etag=etag, draft=draft, floor=floor, verdicts=fates)
    return KeyVote(promised=row[0], accepted=row[1], chosen=row[2], shown=row[3], decree=decree)


def _store_vote(tx: Tx, era: int, key: str, vote: KeyVote) -> None:
    decree = vote.decree
    outcomes = [(verdict.draft, int(verdict.fate)) for verdict in decree.verdicts]
    parts = [decree.dot, decree.vector, decree.etag, decree.draft, decree.floor, outcomes]
    ballots = (vote.promised, vote.accepted, vote.chosen, vote.shown)
    row = (era, key.encode(), *ballots, json.dumps(parts, separators=(",", ":")))
    tx.run("INSERT OR REPLACE INTO votes VALUES (?, ?, ?, ?, ?, ?, ?)", row)


def _validate_ballot(ballot: int, decree: Decree, at: At) -> None:
    numbers = (ballot - 1, decree.dot, decree.draft, decree.floor, *decree.vector)
    if len(decree.verdicts) > VERDICTS_MAX or not all(0 <= number < _NUMBER_MAX for number in numbers):
        raise InvalidArgument("geo.malformed", "a ballot or its decree cannot be read")  # stored text
    newest = max((decree.dot, decree.draft, decree.floor, *decree.vector))
    if stamp_ms(newest) > stamp_ms(at.stamp) + _AHEAD_MS_MAX:
        check_clock_skew(newest, at.stamp)
