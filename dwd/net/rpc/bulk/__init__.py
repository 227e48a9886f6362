"""Implements bulk sockets: dedicated TCP connections that each carry the data of one stream (ADR 0063).

A node requests a bulk socket with a gRPC call.

A bulk socket has mutual TLS, unless both nodes set `[rpc] bulk = "clear"`.

The call stays open as long as the socket. So whatever ends a call also closes the socket: a removed member, an expired
certificate, an unanswered ping. If no socket can be opened, the stream runs over gRPC.
"""
