"""Goes round links that are broken, so that consensus, proposals, reads and fragments need not know of them.

    a ──X──► b        a ──► tunnel ──► c ──► b        a ──► tunnel ── small packets ──► b

`table` decides the route to each node, `tunnel` carries connections along one, and `service` is what other nodes call.
A tunnel carries the bytes of TLS, so the node in between can neither read nor forge them.
"""
