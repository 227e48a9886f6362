"""gRPC between machines: servers and channels with mutual TLS, admission by identity, and the encoding of errors.

An incoming call enters at `server.RpcServer` and passes `guard`. An outgoing call uses `channels` and `calls.call`.
"""
