"""Routes around broken links, transparently to consensus, proposals, reads and fragment transfers.

    a ──X──► b        a ──► tunnel ──► c ──► b        a ──► tunnel ── small packets ──► b

`table` decides the route to each node, `tunnel` carries connections along one, and `service` is what other nodes call.
A tunnel carries the bytes of TLS, so the node in between can neither read nor forge them.
"""
