"""Makes versions and small repositories without a cluster."""

from dwd.base.checksum import crc32c
from dwd.features.backup.core.saved import SavedBlock, SavedChange, SavedVersion, Scope, VersionName
from dwd.features.backup.repository.core.segments import Segment
from dwd.features.backup.repository.identities import Identity
from dwd.features.backup.repository.repository import create_repository
from dwd.features.backup.repository.writer import open_writer
from dwd.meta.core.shard.replication.rows import Content

IDENTITY = Identity(secret=bytes(range(32)))
CLUSTER = "c" * 32


def data_of(blob):
    return blob * 20


def version(key, inline=b"small", *, bucket="photos", number=1, blobs=()):
    blocks = tuple(SavedBlock(blob=one, length=len(data_of(one)), crc32c=crc32c(data_of(one))) for one in blobs)
    content = Content(size=sum(one.length for one in blocks) or len(inline), etag="e", modified=7)
    name = VersionName(bucket=bucket, key=key, version=number)
    return SavedVersion(name=name, content=content, inline=None if blobs else inline, blocks=blocks)


def change(stamp, saved, *, removed=False):
    return SavedChange(stamp=stamp, name=saved.name, after=None if removed else saved)


async def new_writer(target, scratch, **more):
    made = await create_repository(target, cluster=CLUSTER, recipients=[IDENTITY.recipient], scratch=scratch, **more)
    return await open_writer(made, CLUSTER)


async def put_blobs(writer, versions):
    for blob in await writer.blobs.find_missing([block.blob for one in versions for block in one.blocks]):
        await writer.blobs.put(blob, data_of(blob))


async def back_up(writer, versions, cut, *, tree="", **more):
    await put_blobs(writer, versions)
    draft = writer.draft(tree, page_bytes=500)
    await draft.add(versions)
    usual = {"policy": "all", "scope": Scope(), "hold": 1, "positions": {1: 0}, "control": b"control"}
    return await writer.commit(await draft.save(), cut=cut, **usual | more)


async def ship(writer, after, watermark, changes=(), *, shard=1):
    await put_blobs(writer, [one.after for one in changes if one.after])
    segment = Segment(policy="all", hold=1, shard=shard, after=after, last=after + len(changes), watermark=watermark)
    await writer.write_segment(segment, changes)
    return segment


async def contents(view):
    """Returns all versions of a view, having read its control and checked its blocks."""
    await view.control()
    found = [one async for one in view.versions()]
    for block in (block for one in found for block in one.blocks):
        assert await view.read_block(block) == data_of(block.blob)
    return found
