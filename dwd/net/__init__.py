"""Networking: certificates and keys, HTTP listeners, RPC between nodes, discovery, and request middleware.

`http.listener` accepts HTTP connections, and `rpc.server` accepts gRPC calls. Client requests then go through
`middleware.chain`.
"""
