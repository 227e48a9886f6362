"""Implements bulk sockets: dedicated TCP connections that each carry the data of one stream (ADR 0063).

A node requests a bulk socket with a gRPC call, which stays open as long as the socket. Whatever ends the call therefore
also closes the socket, such as the peer's removal, an expired certificate or an unanswered ping. If no socket can be
opened, the stream runs over gRPC.

A bulk socket has mutual TLS, unless both nodes set `[rpc] bulk = "clear"`.
"""
