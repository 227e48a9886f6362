"""The example that uses Raft alone: what was confirmed survives the leader's death and a restart of everything."""

from pathlib import Path

from examples.key_value import Store


async def test_values_survive_when_the_leader_dies_and_all_start_anew(tmp_path: Path) -> None:
    async with Store(tmp_path) as store:
        assert await store.put("a", "1") is None
        leader = store.leader()
        assert leader is not None
        await store.stop(leader)
        assert await store.get("a") == "1"
        assert await store.put("a", "2") == "1"
        await store.start(leader)
    async with Store(tmp_path) as store:
        assert await store.get("a") == "2"
