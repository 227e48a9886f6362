-- Tables of the group `audit`. It begins at version 17, so no earlier upgrade meets them.

-- How far the trail reaches. There is no row before the first record.
CREATE TABLE trail (
    only INTEGER PRIMARY KEY CHECK (only = 1),
    first INTEGER NOT NULL,            -- the oldest record that is not trimmed
    last INTEGER NOT NULL,
    hash BLOB NOT NULL,                -- of the record `last`
    stamp INTEGER NOT NULL,            -- of the record `last`
    cut INTEGER NOT NULL,              -- the last record that a root covers
    peaks BLOB NOT NULL,               -- of the Merkle tree over the records after `cut`
    signed INTEGER NOT NULL            -- the roots up to this number have signatures
) STRICT;

-- A few consecutive records of one batch. The next chunk, or `trail`, has the hash of the last one.
CREATE TABLE chunks (
    first INTEGER PRIMARY KEY,
    stamp INTEGER NOT NULL,
    node INTEGER NOT NULL,
    previous BLOB NOT NULL,
    acts BLOB NOT NULL                 -- dwd.meta.core.trail.chunks
) STRICT;

-- What a run of chunks holds, so that a query passes over most of them.
CREATE TABLE spans (
    first INTEGER PRIMARY KEY,
    last INTEGER NOT NULL,
    earliest_ms INTEGER NOT NULL,
    latest_ms INTEGER NOT NULL,
    terms BLOB NOT NULL                -- four bytes for each user, bucket, address and so on
) STRICT;

CREATE TABLE roots (
    number INTEGER PRIMARY KEY,
    first INTEGER NOT NULL,
    last INTEGER NOT NULL UNIQUE,
    stamp INTEGER NOT NULL,
    tree BLOB NOT NULL,
    head BLOB NOT NULL,
    previous BLOB NOT NULL,
    signature BLOB NOT NULL            -- empty until it is signed
) STRICT;

-- The last batch of each run of a daemon.
CREATE TABLE streams (
    stream INTEGER PRIMARY KEY,
    number INTEGER NOT NULL,
    used INTEGER NOT NULL              -- log index: the least recently used are forgotten
) STRICT;
