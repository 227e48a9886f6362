"""The bulk lane: a socket of its own for the bytes of one stream, handed out by a gRPC call (ADR 0063).

A lane has no TLS. It is for trusted networks, and off unless both nodes set `[rpc] bulk = "clear"`.

The call stays open as long as the lane does. So whatever ends calls ends lanes too: a removed member, an expired
certificate, a ping without an answer. Where no lane comes about, the stream runs over gRPC.
"""
