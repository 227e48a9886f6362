"""A gauge that one node stops reporting and another takes up."""

import pytest

from dwd.base.work import run_to_completion
from dwd.features.metrics.columns import MEAN, Chunk
from dwd.features.metrics.evaluation import Evaluation, merge
from dwd.features.metrics.resolutions import RESOLUTIONS, downsample
from dwd.runtime.observability.query import Combine, Query


@pytest.mark.parametrize("coarser", [0, 1, 2])
@pytest.mark.parametrize("moved_at", [1_230, 3_570])
def test_sum_counts_once_what_moved_between_nodes(coarser: int, moved_at: int) -> None:
    query, partials = Query(metric="dwd.test.objects", combine=Combine.SUM), []
    for node, times in {"n1": range(0, moved_at, 10), "n2": range(moved_at, 3_600, 10)}.items():
        chunk = Chunk(start=0, step=10)
        for at in times:
            chunk.put(at, {(): {MEAN: 5}})
        for resolution in RESOLUTIONS[1 : 1 + coarser]:
            chunk = downsample([chunk], resolution, 0)
        evaluation = Evaluation(query=query, node=node, windows=[(0, 3_600)])
        run_to_completion(evaluation.add_chunk(chunk))
        partials.append(run_to_completion(evaluation.build_partial()))
    assert [one.values for one in run_to_completion(merge(query, partials))] == [(5,)]
