"""Neighboring fragments are read at once, in disk order."""

from dwd.base.errors import StorageFailed
from dwd.blocks.devices.volumes.index import Place
from dwd.blocks.devices.volumes.runs import GAP_BYTES_MAX, RUN_BYTES_MAX, group_into_runs, read_in_runs


def test_runs_end_at_a_gap_a_volume_or_the_size_limit():
    half = RUN_BYTES_MAX // 2
    places = [
        Place(2, 0, 10, 90),
        Place(1, 300 + GAP_BYTES_MAX + 1, 10, 90),
        Place(1, 200, 10, 90),
        Place(1, 0, 10, 90),
    ]
    places += [Place(3, number * half, 0, half) for number in range(3)]
    assert group_into_runs(places) == [[3, 2], [1], [0], [4, 5], [6]]


def test_bad_sector_costs_only_the_fragment_that_it_touches():
    volume = bytes(range(250))

    def read(_, offset, length):
        if offset <= 60 < offset + length:
            raise StorageFailed("storage.failed", "EIO")
        return volume[offset : offset + length]

    results = dict(read_in_runs(read, [Place(1, offset, 10, 40) for offset in (100, 50, 0)]))
    assert (results[0], results[2]) == (volume[100:150], volume[:50])
    assert isinstance(results[1], StorageFailed)


def test_sparse_fragments_do_not_keep_their_gaps_in_memory():
    places = [Place(1, number * 50_000, 10, 90) for number in range(4)]
    views = [view for _, view in read_in_runs(lambda _volume, _offset, length: bytes(length), places)]
    assert [len(view.obj) for view in views] == [100] * 4
