"""Networking: certificates and keys, HTTP listeners, RPC between nodes, discovery, and request middleware.

HTTP connections enter at `http.listener`, and gRPC calls at `rpc.server`. Clients' requests then pass
`middleware.chain`.
"""
