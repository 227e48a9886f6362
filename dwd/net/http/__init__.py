"""HTTP connections, with limits on their number, their source, and the time and size of unfinished requests.

A client's connection enters at `listener`, passes `limiter`, and is served by `http`. Outgoing ones use `egress`.
"""
