"""Multiplexes requests to another node over one stream, without a task or a timer for each request.

`core` holds the rules, without I/O: correlation, deadlines, batching, flow control and failure. On the event loop,
`RpcClient` sends requests (`Links` keeps one for each peer), and `ServerStream` answers them. `OneWaySender` sends
messages in order, and drops them if its stream breaks. The user supplies a `Carrier`, which moves messages, and a
`Codec`, which encodes them. Both are opaque to this package.
"""
