"""Runs a test against nodes with the real engine, in virtual time."""

from collections.abc import Awaitable, Callable

from dwd.features.alerting.core.matchers import parse_matchers
from dwd.features.alerting.engine.core import policies, silences, states
from dwd.features.alerting.engine.core.values import Policy, Silence, Step
from tests.support.fakes.alert_cluster import CHAT, PAGER, TEST_RULES, AlertCluster
from tests.support.fakes.virtual_time import run_mortally

SETTLED = 15
"""In so many seconds an alert of the test rules fires, or is resolved, and that is delivered."""


def story(test: Callable[[AlertCluster], Awaitable[None]]) -> Callable[[], None]:
    """The cluster has the channels "pager" and "chat"."""

    async def main() -> None:
        cluster = AlertCluster(PAGER, CHAT)
        await test(cluster)
        assert cluster.failures == []
        assert not any(
            "no leader" not in w.last_error for n in cluster.nodes for w in n.workers.snapshot() if w.failures
        )

    def run() -> None:
        run_mortally(main())

    return run


async def states_of(cluster: AlertCluster) -> list[str]:
    return [alert.state.value for alert in (await cluster.service.snapshot()).alerts]


async def acknowledge(cluster: AlertCluster, *names: str) -> None:
    await cluster.service.store.change_in_pieces(
        lambda draft: states.acknowledge(draft, names, TEST_RULES, by="ann", comment="")
    )


async def silence(
    cluster: AlertCluster, seconds: int, *matchers: str, after: int = 0, planned: bool = False
) -> Silence:
    starts = cluster.time.unix_ms() + after * 1000
    wanted = Silence(
        matchers=parse_matchers(matchers),
        author="ann",
        starts_unix_ms=starts,
        ends_unix_ms=starts + seconds * 1000,
        maintenance=planned,
    )
    return await cluster.change(lambda draft: silences.add_silence(draft, wanted))


async def escalate(cluster: AlertCluster, steps: dict[int, str], *matchers: str, remind: int = 0) -> None:
    made = tuple(Step(after_seconds=after, channels=(channel,)) for after, channel in steps.items())
    policy = Policy(name="own", matchers=parse_matchers(matchers), steps=made, remind_seconds=remind)
    await cluster.change(lambda draft: policies.set_policy(draft, policy, cluster.receivers, by="ann"))
