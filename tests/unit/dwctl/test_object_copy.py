"""`dwctl object cp` against the real Bulk service in this process, and the verbs that delete in bulk."""

import asyncio
import errno
import io
import os
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwctl.copying.tree import Tree, partial_name
from dwd.api.admin.context import OPERATOR
from dwd.api.admin.rpc import objects
from dwd.api.admin.rpc.bulk import BulkServicer
from dwd.base import wire
from dwd.base.errors import Busy, DwError, Unavailable
from dwd.base.units import MIB
from dwd.objects.transfer.own_bucket import OwnBucket
from dwd.objects.values import Caller, ObjectHeaders
from dwd.pb.admin.v1 import bulk_pb2, jobs_pb2
from tests.support.cli.scripted_node import Node, Ran
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import object_node
from tests.support.fakes.two_sides import fill, held, put_in_parts

Dwctl = Callable[..., Ran]
LARGE = bytes(range(256)) * (11 * MIB // 256)


class Served:
    """Answers the calls of dwctl, which runs in a thread. `meddle` sees each answer, and may change it or raise."""

    def __init__(self, context: Any, dwctl: Dwctl) -> None:
        self.bucket = OwnBucket(context.objects, CLOCK, "bkt")
        self.context, self.calls = context, list[str]()
        self.meddle: Callable[[str, Any], Any] = lambda _method, reply: reply
        self._dwctl, self._loop = dwctl, asyncio.get_running_loop()

    async def cp(self, *arguments: object) -> Ran:
        self.calls.clear()
        return await asyncio.to_thread(self._dwctl, "object", "cp", *map(str, arguments), "--json")

    def ask(self, method: str, request: Any, **_options: object) -> Any:
        self.calls.append(method)
        sent = _stream(list(request)) if isinstance(request, Iterator) else request
        return self.meddle(method, asyncio.run_coroutine_threadsafe(self._answer(method, sent), self._loop).result())

    async def _answer(self, method: str, request: Any) -> Any:
        if method in {"ListObjects", "PutObject"}:
            return await (objects.list_objects if method == "ListObjects" else objects.put)(self.context, request)
        answer = getattr(BulkServicer(self.context), method)(request, None)
        return [one async for one in answer] if method == "ReadObject" else await answer


async def _stream(messages: list[Any]) -> AsyncIterator[Any]:
    for message in messages:
        yield message


@pytest.fixture
async def served(tmp_path: Path, node: Node, dwctl: Dwctl, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Served]:
    monkeypatch.setattr("dwctl.copying.upload.PART_BYTES", 5 * MIB)
    monkeypatch.setattr("dwctl.copying.download.RANGE_BYTES", 4 * MIB)
    monkeypatch.setattr("dwctl.copying.nodes.PAUSES", (0.0,))
    monkeypatch.setattr("dwctl.copying.run.BULK_OBJECTS_MAX", 3)
    monkeypatch.setattr("dwd.api.admin.rpc.objects.LIST_PAGE_MAX", 2)
    monkeypatch.setattr("dwd.runtime.portable.sync_file_system", lambda _: None)  # it waits for other tests' files
    async with object_node(tmp_path / "node") as made:
        await made.service.create_bucket(Caller(user="u", access_key="k", admin=True), "bkt", deadline=soon())
        context = SimpleNamespace(objects=made.service, meta=made.meta, clock=CLOCK, deadline=lambda *_: soon())
        found = Served(context, dwctl)
        monkeypatch.setattr(node, "ask", found.ask)
        yield found


def write(root: Path, files: Mapping[str, bytes]) -> Path:
    for name, data in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(data)
    return root


def files_in(root: Path) -> dict[str, bytes]:
    found = (path for path in root.rglob("*") if path.is_file() and not path.is_symlink())
    return {path.relative_to(root).as_posix(): path.read_bytes() for path in found}


def failing(method: str, *, after: int) -> Callable[[str, Any], Any]:
    """The node goes away for good once it has answered `method` so often."""
    seen: list[str] = []

    def meddle(called: str, reply: Any) -> Any:
        seen.append(called)
        if seen.count(method) > after:
            raise Unavailable("test.gone", "the node went away")
        return reply

    return meddle


async def test_directory_comes_back_the_same_and_only_differences_travel(served: Served, tmp_path: Path) -> None:
    files = {"a.b": b"1", "a/x": b"2", "a0": b"", "a/y/ü.html": b"3", "b": b"4", "mid": bytes(2 * MIB), "z": LARGE}
    source, back = write(tmp_path / "in", files), tmp_path / "back"
    assert (await served.cp("-r", source, "dwd://bkt/p", "--dry-run")).document["copied"] == 7
    assert await held(served.bucket) == {}
    assert (await served.cp("-r", source, "dwd://bkt/p")).code == 0
    assert await held(served.bucket) == {f"p/{name}": data for name, data in files.items()}
    assert (await served.cp("-r", "dwd://bkt/p", back)).code == 0
    assert files_in(back) == files
    before = (source / "b").stat()
    write(source, {"b": b"5"})
    os.utime(source / "b", ns=(before.st_atime_ns, before.st_mtime_ns))  # neither size nor time tells
    for sides in ((source, "dwd://bkt/p"), ("dwd://bkt/p", back)):
        told = (await served.cp("-r", *sides)).document
        assert (told["copied"], told["unchanged"]) == (1, 6)
    assert files_in(back) == files | {"b": b"5"}


async def test_nothing_is_written_outside_when_keys_and_links_point_there(served: Served, tmp_path: Path) -> None:
    outside, target = write(tmp_path / "outside", {"f": b"theirs"}), tmp_path / "to"
    target.mkdir()
    (target / "link").symlink_to(outside)
    (target / "file").symlink_to(outside / "f")
    (target / partial_name("trap")).symlink_to(outside / "f")
    (target / partial_name("hard")).hardlink_to(outside / "f")
    bad = ["../outside/f", f"{outside}/f", "./x", "link/f", "link/new", "file", "trap", "hard", "ok/below", "n" * 300]
    await fill(served.bucket, {f"p/{key}": b"ours" for key in [*bad, "ok"]} | {"p/folder/": b""})
    ran = await served.cp("-r", "dwd://bkt/p", target, "--parallel", 1)
    assert (ran.code, ran.document["copied"], ran.document["failed"]) == (1, 1, len(bad))
    assert files_in(outside) == {"f": b"theirs"}
    assert (target / "folder").is_dir()


async def test_links_pipes_and_partial_files_are_not_uploaded(served: Served, tmp_path: Path) -> None:
    source = write(tmp_path / "in", {"f": b"1", partial_name("g"): b"half", os.fsdecode(b"\xff"): b"2"})
    (source / "dir").symlink_to(write(tmp_path / "secret", {"s": b"s"}))
    (source / "file").symlink_to(tmp_path / "secret" / "s")
    os.mkfifo(source / "pipe")
    ran = await served.cp("-r", source, "dwd://bkt")
    assert (ran.code, ran.document["skipped"]) == (1, 3)
    assert ran.document["troubles"][0]["why"] == "the file name is not valid UTF-8"
    assert await held(served.bucket) == {"f": b"1"}


async def test_large_file_goes_on_where_it_broke_off_in_both_directions(served: Served, tmp_path: Path) -> None:
    source, back = write(tmp_path / "in", {"big": LARGE}), tmp_path / "back"
    foreign = await served.bucket.begin_upload("big", headers=ObjectHeaders())
    served.meddle = failing("PutPart", after=1)
    assert (await served.cp("-r", source, "dwd://bkt")).code == 5
    write(source, {"big": (data := b"!" + LARGE[1:])})
    served.meddle = failing("ReadObject", after=1)
    assert (await served.cp("-r", source, "dwd://bkt")).code == 0
    assert served.calls.count("PutPart") == 2, "the first part has changed, and the second one is there"
    left = await served.context.objects.list_uploads(OPERATOR, "bkt", deadline=soon())
    assert [one.upload_id for one in left.uploads] == [foreign]
    assert (await served.cp("-r", "dwd://bkt", back)).code == 5
    assert files_in(back) == {partial_name("big"): data[: 4 * MIB]}
    served.meddle = lambda _method, reply: reply
    assert (await served.cp("-r", "dwd://bkt", back)).code == 0
    assert (served.calls.count("ReadObject"), files_in(back)) == (2, {"big": data})


async def test_partial_file_of_another_object_is_not_believed(served: Served, tmp_path: Path) -> None:
    await put_in_parts(served.bucket, "big", [LARGE[: 5 * MIB + 1], LARGE[: 6 * MIB], b"end"])
    back = write(tmp_path / "back", {partial_name("big"): b"stale"})
    assert (await served.cp("-r", "dwd://bkt", back)).code == 0
    assert files_in(back) == await held(served.bucket)


async def test_file_stays_as_it_was_when_bytes_arrive_damaged(served: Served, tmp_path: Path) -> None:
    await fill(served.bucket, {"f": b"right"})
    back = write(tmp_path / "back", {"f": b"old"})
    wrong = bulk_pb2.BulkReply(results=[bulk_pb2.BulkResult(data=b"wrong")])
    served.meddle = lambda method, reply: wrong if method == "GetObjects" else reply
    assert (await served.cp("-r", "dwd://bkt", back)).code == 1
    assert files_in(back) == {"f": b"old"}


async def test_only_the_busy_object_of_a_batch_is_sent_again(served: Served, tmp_path: Path) -> None:
    sizes: list[int] = []

    def meddle(method: str, reply: Any) -> Any:
        if method == "PutObjects":
            sizes.append(len(reply.results))
            for result in reply.results[1:2]:
                result.error = wire.encode(Busy("test.busy", "later"))
        return reply

    served.meddle = meddle
    ran = await served.cp("-r", write(tmp_path / "in", dict.fromkeys("abc", b"1")), "dwd://bkt")
    assert (ran.code, ran.document["copied"], sizes) == (0, 3, [3, 1])


async def test_file_is_not_stored_when_it_changes_while_it_is_read(served: Served, tmp_path: Path) -> None:
    source = write(tmp_path / "in", {"big": LARGE})

    def meddle(method: str, reply: Any) -> Any:
        if method == "PutPart":
            os.utime(source / "big", (0, 0))
        return reply

    served.meddle = meddle
    ran = await served.cp("-r", source, "dwd://bkt")
    assert ran.document["troubles"] == [{"path": "big", "why": "the file changed during the copy"}]
    assert await held(served.bucket) == {}


async def test_one_file_is_copied_without_recursion_and_bad_places_are_refused(served: Served, tmp_path: Path) -> None:
    source = write(tmp_path / "in", {"f.html": b"1"})
    assert (await served.cp(source / "f.html", "dwd://bkt/d/")).code == 0
    stored = await served.bucket.find("d/f.html")
    assert stored is not None
    assert stored.headers.content_type == "text/html"
    assert (await served.cp("dwd://bkt/d/f.html", source / "g")).code == 0
    assert files_in(source) == {"f.html": b"1", "g": b"1"}
    refused = [
        (source, "dwd://bkt"),
        ("-r", source, "dwd://none"),
        ("-r", "dwd://bkt/no", source),
        ("dwd://bkt/d", source),
    ]
    assert [(await served.cp(*sides)).code for sides in refused] == [3] * 4
    assert [(await served.cp(source, other)).code for other in ("s3://bkt", "dwd://", tmp_path)] == [2] * 3


async def test_batch_is_refused_when_it_is_too_large(served: Served) -> None:
    request = bulk_pb2.GetObjectsRequest(bucket="bkt", objects=[{"key": "k", "size": 5 * MIB}])
    with pytest.raises(DwError, match="at most 256 objects"):
        await asyncio.to_thread(served.ask, "GetObjects", request)


def test_files_are_walked_in_the_order_of_keys(tmp_path: Path) -> None:
    names = ["a-", "a.b", "a/a", "a/b/c", "a0", "é"]
    assert [one.path for one in Tree(write(tmp_path / "in", dict.fromkeys(names, b""))).walk()] == names


@pytest.mark.usefixtures("person")
@pytest.mark.parametrize(
    ("words", "kind"), [("bucket empty bkt", "bucket.empty"), ("object delete bkt --prefix p", "object.delete")]
)
def test_bulk_deletion_starts_only_when_the_name_is_typed(
    dwctl: Dwctl, node: Node, monkeypatch: pytest.MonkeyPatch, words: str, kind: str
) -> None:
    node.answers |= {"PlanJob": jobs_pb2.JobPlanInfo(hash="h"), "StartJob": jobs_pb2.StartJobReply(job="j1")}
    assert (dwctl(*words.split()).code, node.changed) == (4, []), "the answer was y"
    monkeypatch.setattr("sys.stdin", io.StringIO("bkt\n"))
    assert dwctl(*words.split(), "--no-wait").code == 0
    assert (node.asked[-1][1].kind, node.asked[-1][1].arguments["bucket"]) == (kind, "bkt")


@pytest.mark.parametrize("words", ["", "k --prefix p", "k --all-versions"])
def test_delete_wants_either_a_key_or_a_prefix(dwctl: Dwctl, node: Node, words: str) -> None:
    assert (dwctl("object", "delete", "bkt", *words.split(), "--yes").code, node.asked) == (2, [])


async def test_private_file_stays_private_when_it_is_replaced(served: Served, tmp_path: Path) -> None:
    target = write(tmp_path / "to", {"key": b"old", "script": b"old"})
    (target / "key").chmod(0o400)
    (target / "script").chmod(0o4750)
    await fill(served.bucket, {"key": b"new", "script": b"new"})
    assert (await served.cp("-r", "dwd://bkt", target)).document["copied"] == 2
    assert [(target / name).stat().st_mode & 0o7777 for name in ("key", "script")] == [0o400, 0o750]


async def test_target_is_a_directory_when_it_ends_in_a_slash(served: Served, tmp_path: Path) -> None:
    await fill(served.bucket, {"d/f": b"1"})
    assert (await served.cp("dwd://bkt/d/f", f"{tmp_path}/to/new/")).code == 0
    assert files_in(tmp_path / "to") == {"new/f": b"1"}


def test_prefix_is_refused_when_it_is_not_utf8(node: Node, dwctl: Dwctl) -> None:
    ran = dwctl("object", "delete", "bkt", "--prefix", os.fsdecode(b"\xff"), "--yes")
    assert ran.code == 2


async def test_download_fails_when_its_files_cannot_be_synced(
    served: Served, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    files, back, synced = {"a": b"1", "d/b": b"2"}, tmp_path / "back", list[dict[str, bytes]]()

    def sync(_descriptor: int) -> None:
        synced.append(files_in(back))
        if len(synced) == 1:
            raise OSError(errno.EIO, "the disk failed")

    monkeypatch.setattr("dwd.runtime.portable.sync_file_system", sync)
    await served.cp("-r", write(tmp_path / "in", files), "dwd://bkt")
    assert (await served.cp("-r", "dwd://bkt", back)).code != 0
    assert (await served.cp("-r", "dwd://bkt", back)).code == 0
    assert synced == [files, files]


async def test_download_of_one_file_syncs_only_it_and_its_directories(
    served: Served, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    target, synced, whole = tmp_path / "new/er/f", set[int](), list[int]()
    await fill(served.bucket, {"f": b"1"})
    monkeypatch.setattr("dwd.runtime.portable.sync_file_system", whole.append)
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.add(os.fstat(descriptor).st_ino))
    for copied in (1, 0):
        synced.clear()
        assert (await served.cp("dwd://bkt/f", target)).document["copied"] == copied
        assert not whole
        assert synced >= {one.stat().st_ino for one in (target, *target.parents[:3])}

    for number, succeeds in ((errno.EINVAL, True), (errno.EIO, False)):

        def fail(descriptor: int, number: int = number) -> None:
            if os.path.samestat(os.fstat(descriptor), target.parent.stat()):
                raise OSError(number, os.strerror(number))

        monkeypatch.setattr(os, "fsync", fail)
        assert ((await served.cp("dwd://bkt/f", target)).code == 0, len(whole)) == (succeeds, 1)
