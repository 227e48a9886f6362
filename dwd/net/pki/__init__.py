"""The cluster's public key infrastructure: certificate authority, node identities, renewal and join tokens.

`authority` issues certificates, `identity` loads this node's, and `peers` identifies a caller by its certificate.
"""
