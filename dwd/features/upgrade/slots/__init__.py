"""Installs releases side by side on one machine, and supervises the daemon of the active one.

`installer` installs a release. A switch request goes from `switcher` through `rpc` to the node's `supervisor`.
"""
