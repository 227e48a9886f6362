"""Installs releases side by side on one machine, and supervises the daemon of the active one.

An installation enters in `installer`. A switch goes from `switcher` through `rpc` to the node's `supervisor`.
"""
