"""Time estimates count objects as well as bytes, and follow measured progress."""

import pytest

from dwd.base.estimates import Speed, Work

NOMINAL = Speed(objects_per_second=100, bytes_per_second=1e8)


def test_small_objects_take_longer_than_the_same_bytes_in_large_ones():
    assert NOMINAL.estimate_seconds(Work(objects=100, bytes=1e9)) == pytest.approx(11)
    assert NOMINAL.estimate_seconds(Work(objects=100_000, bytes=1e9)) == pytest.approx(1_010)


def test_speed_measured_on_large_objects_predicts_small_ones():
    real = Speed(objects_per_second=25, bytes_per_second=2.5e7)
    done, left = Work(objects=10, bytes=1e9), Work(objects=1e6, bytes=1e9)
    measured = NOMINAL.calibrate(done, real.estimate_seconds(done))
    assert measured.estimate_seconds(left) == pytest.approx(real.estimate_seconds(left))


@pytest.mark.parametrize(("done", "seconds"), [(Work(), 10), (Work(objects=5), 0)])
def test_there_is_no_calibration_without_a_measurement(done, seconds):
    assert NOMINAL.calibrate(done, seconds) is None
