"""Whatever strangers send is read or refused: some seeds of what `make fuzz` runs for longer."""

from tests.property.api.s3.parsers import read_all


def test_whatever_is_sent_is_read_or_refused() -> None:
    for seed in range(100):
        read_all(seed)
