"""Installs releases side by side on one machine, and supervises the daemon of the active release.

Each installed release is called a slot, and the module `installer` creates slots. To change a node's active slot, the
module `switcher` sends a request through `rpc` to the `supervisor` on that node.
"""
