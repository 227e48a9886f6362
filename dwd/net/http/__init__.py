"""HTTP connections, with limits on their number, their source, and the time and size of unfinished requests.

The module `listener` accepts a client's connection, `limiter` applies the limits, and `http` serves it. `egress` guards
outgoing connections.
"""
