"""Relays all connections between the regions of a development federation, and can cut, delay or throttle them.

The relay listens on a separate port for each pair of calling region and target node. It therefore knows the caller
without inspecting TLS.
"""

import asyncio
import json
import sys
import tomllib
from contextlib import AsyncExitStack, closing, suppress
from functools import partial
from pathlib import Path

from dwctl.dev.layout import DevFolder
from dwctl.dev.links import LinkState, Pair, Rule, read_rules
from dwd.runtime.tcp_proxy import PIECE_BYTES_MAX, Shaper, forward

HOST = "127.0.0.1"
PIECES_MAX = 256
"""The maximum number of chunks in flight in one direction of a connection."""
SILENCE_SECONDS_MAX = 120.0
"""How long a connection may hang on a cut link before the relay drops it, as a TCP timeout would."""


class Way:
    """One direction of the link between two regions, with its fault rule.

    The rule's state (open, cut or reset) applies to connections opened in this direction. Its delay and rate limit
    apply to bytes sent in this direction.
    """

    def __init__(self) -> None:
        self.rule = Rule()
        self.shaper = Shaper(read_ahead=PIECES_MAX)
        self.callers: set[asyncio.StreamWriter] = set()
        self._not_cut = asyncio.Event()

    def apply_rule(self, rule: Rule) -> None:
        """Applies the fault rule to new and existing connections."""
        if rule != self.rule:
            self.rule, self.shaper.free_at = rule, 0.0
            self.shaper.delay_seconds, self.shaper.bytes_per_second = rule.delay_ms / 1000, rule.bytes_per_second
        if rule.state is LinkState.CUT:
            self._not_cut.clear()
        else:
            self._not_cut.set()
        if rule.state is LinkState.RESET:
            for caller in self.callers:
                caller.transport.abort()

    async def wait_until_open(self) -> None:
        """Waits while the link is cut. Raises OSError if the link is reset, or stays cut for SILENCE_SECONDS_MAX."""
        while self.rule.state is LinkState.CUT:
            await asyncio.wait_for(self._not_cut.wait(), SILENCE_SECONDS_MAX)
        if self.rule.state is LinkState.RESET:
            raise ConnectionResetError


async def proxy_connection(
    out: Way, back: Way, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    """Proxies one connection to the node at `port` until either side closes it."""
    out.callers.add(writer)
    try:
        await out.wait_until_open()
        await forward(
            reader, writer, (HOST, port), (out.shaper, out.wait_until_open), (back.shaper, out.wait_until_open)
        )
    except OSError:
        pass  # the link was reset, or stayed cut for too long
    finally:
        out.callers.discard(writer)
        writer.close()


async def serve(config: Path) -> None:
    """Relays connections on the routes in the TOML file `config`, and serves the control port, until stopped."""
    settings = tomllib.loads(await asyncio.to_thread(config.read_text))
    ways: dict[Pair, Way] = {(route["source"], route["target"]): Way() for route in settings["route"]}

    def reload_rules() -> None:
        rules = read_rules(DevFolder(root=config.parent.parent))
        for pair, way in ways.items():
            way.apply_rule(rules.get(pair, Rule()))

    def handle_control_request(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer):
            reload_rules()
            writer.write(json.dumps([[*pair, way.shaper.carried_bytes] for pair, way in ways.items()]).encode())

    reload_rules()
    async with AsyncExitStack() as servers:
        for route in settings["route"]:
            source, target = route["source"], route["target"]
            join = partial(proxy_connection, ways[source, target], ways[target, source], route["node_port"])
            server = await asyncio.start_server(join, HOST, route["port"], limit=PIECE_BYTES_MAX)
            servers.callback(server.close)
        await (await asyncio.start_server(handle_control_request, HOST, settings["port"])).serve_forever()


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        asyncio.run(serve(Path(sys.argv[-1])))
