"""Routes connections around broken links between nodes, without the code that makes the calls noticing.

If node a cannot reach node b directly, it connects through a local tunnel. The tunnel either goes through a third node,
or uses smaller packets in case the path drops large ones:

    a ──X──► b        a ──► tunnel ──► c ──► b        a ──► tunnel ── small packets ──► b

`table` decides the route to each node, `tunnel` carries connections along a route, and `service` is what other nodes
call. TLS runs from end to end, so the node in between can neither read nor forge the traffic.
"""
