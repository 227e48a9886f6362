"""`dwctl bucket resolve --keep source` empties a target only if the mirror waits for that decision."""

from unittest.mock import Mock

import pytest

from dwctl.commands.objects import transfer
from dwd.objects.transfer.sweep import empty_source_error


@pytest.mark.parametrize(("blocker", "more"), [("", {}), (empty_source_error().message, {"empties": "yes"})])
def test_confirmation_of_an_empty_source_is_not_inherited(monkeypatch, blocker, more) -> None:
    client, run_job = Mock(), Mock()
    arguments = {"here": "photos", "empties": "yes"}
    client.ask.return_value = Mock(kind="bucket.mirror", over=False, blocker=blocker, arguments=arguments)
    for name, stand_in in {"run_job": run_job, "follow_job": Mock(), "confirm": Mock()}.items():
        monkeypatch.setattr(transfer, name, stand_in)
    transfer.resolve(client, Mock(), "j1", transfer.Side.SOURCE, yes=True)
    assert run_job.call_args.args[3] == {"here": "photos", **more}
