"""Answers a shard's queries for strong buckets, whose keys are linearizable across regions through Paxos."""

from typing import assert_never

from dwd.base.crdt.clock import vector_of
from dwd.base.errors import Unavailable
from dwd.base.versions import NULL_VERSION, draft_stamp, draft_version_id
from dwd.meta.core.shard import objects
from dwd.meta.core.shard.replication import entries, schema, slots
from dwd.meta.core.shard.replication.rows import Slot
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.shard.strong import bucket_configs, commands, votes
from dwd.meta.core.shard.strong.rows import Decree, KeyNews, NamedVote, OldDraft
from dwd.meta.core.tx import Reader

OLD_DRAFTS_MAX = 8
"""The most drafts (writes that Paxos has not decided) of one strong bucket in one answer."""
_NEWS = "SELECT key, ballot FROM news WHERE era = ? AND region = ? AND key >= ? AND key < ? ORDER BY key LIMIT ?"
_VOTED = "SELECT key FROM votes WHERE era = ? AND key >= ? AND key < ? ORDER BY key LIMIT ?"
_UNUSED = """
SELECT count(*), count(json_extract(decree, '$[2]')), max(key)
FROM (SELECT key, decree FROM votes WHERE era = ? AND key >= ? AND key < ? ORDER BY key LIMIT ?)
"""
_SHOWN = "SELECT 1 FROM votes WHERE era = ? AND key = ? AND shown >= ?"
_OLD = "SELECT key, stamp FROM drafts WHERE bucket = ? AND key >= ? AND key < ? AND stamp < ? ORDER BY key LIMIT ?"


def answer(reader: Reader, query: commands.StrongQuery) -> object:
    """Runs a query about strong buckets.

    Raises Unavailable if the shard has no tables for strong buckets, or lacks the bucket config with the epoch
    `query.era`.
    """
    if not schema.is_supported(reader):
        raise Unavailable("meta.version_needed", f"regions need version {schema.VERSION} of a shard")
    if isinstance(query, commands.GetPactChores):
        return _find_cleanup_work(reader, query)
    bucket_configs.require(reader, query.bucket, query.era)
    return _answer_for_bucket(reader, query)


def _answer_for_bucket(reader: Reader, query: commands.PactQuery) -> object:  # noqa: PLR0911 - a table
    match query:
        case commands.GetVote():
            return votes.find(reader, query.era, query.key)
        case commands.GetFooting():
            return _read_proposer_state(reader, query)
        case commands.ListNews():
            keys = bounds.read_listing_range(reader, query.bucket, query.prefix.encode(), query.after.encode())
            rows = reader.rows(_NEWS, (query.era, query.region, *keys, commands.NEWS_MAX))
            return commands.NewsPage(news=tuple(KeyNews(key=key.decode(), ballot=ballot) for key, ballot in rows))
        case commands.SiftNews():
            unshown = (
                item for item in query.news if not reader.row(_SHOWN, (query.era, item.key.encode(), item.ballot))
            )
            return commands.NewsPage(news=tuple(unshown))
        case commands.ListVotes():
            return _list_votes(reader, query)
        case commands.CountUnusedVotes():
            return _count_unused_votes(reader, query)
        case commands.GetPactMarks():
            return bucket_configs.read_flags(reader, query.era)
        case _:
            assert_never(query)


def _list_votes(reader: Reader, query: commands.ListVotes) -> commands.VotesPage:
    own = bounds.read_listing_range(reader, query.bucket, b"", query.after.encode())
    keys = [key.decode() for (key,) in reader.rows(_VOTED, (query.era, *own, commands.VOTES_MAX))]
    return commands.VotesPage(votes=tuple(NamedVote(key=key, vote=votes.find(reader, query.era, key)) for key in keys))


def _count_unused_votes(reader: Reader, query: commands.CountUnusedVotes) -> commands.UnusedVotesPage:
    own = bounds.read_listing_range(reader, query.bucket, b"", query.after.encode())
    ((rows, used, last),) = reader.rows(_UNUSED, (query.era, *own, commands.COUNTED_VOTES_MAX))
    return commands.UnusedVotesPage(rows=rows - used, last=last.decode() if rows == commands.COUNTED_VOTES_MAX else "")


def _read_proposer_state(reader: Reader, query: commands.GetFooting) -> commands.Footing:
    bucket, key, shown = query.bucket, query.key, Decree()
    present = objects.find(reader, bucket, key.encode())
    if entry := entries.find(reader, bucket, Slot(key=key, name=NULL_VERSION)):
        seen = vector_of((*entry.register.vector, *entry.register.notes.seen))
        shown = Decree(dot=entry.register.dot, vector=seen, etag=None if present is None else present.etag)
    draft = slots.find(reader, bucket, Slot(key=key, name=draft_version_id(query.draft)))
    return commands.Footing(
        shown=shown,
        changed=0 if present is None else present.changed,
        promised=votes.find(reader, query.era, key).promised,
        has_draft=draft is not None,
        draft_etag=None if draft is None or draft.marker else draft.content.etag,
    )


def _find_cleanup_work(reader: Reader, query: commands.GetPactChores) -> commands.PactChores:
    known = list(reader.rows("SELECT bucket, state IS NULL FROM pacts WHERE era > 0 ORDER BY era"))
    drafts = tuple(
        OldDraft(bucket=bucket, key=key.decode(), draft=draft_stamp(name))
        for bucket, ended in known
        if not ended
        for key, name in reader.rows(
            _OLD, (bucket, *bounds.read_own_key_range(reader, bucket), draft_version_id(query.before), OLD_DRAFTS_MAX)
        )
    )
    return commands.PactChores(drafts=drafts, sweep=any(ended for _, ended in known))
