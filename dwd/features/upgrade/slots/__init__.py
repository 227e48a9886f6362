"""Installs releases side by side on one machine, and supervises the daemon of the active release.

Each installed release is called a slot. `installer` creates slots. A request to switch slots goes from `switcher`
through `rpc` to the node's `supervisor`.
"""
