"""Builds every part of a node, starts and stops the parts in order, and implements the `dwd` command.

This package is the composition root. It only reads settings, passes them on, and connects the other packages.

A command enters in `cli`, and the daemon starts in `main.run_daemon`. `serving` accepts requests, and `network` calls
other nodes. Everything outside the process is reached through the interfaces in `ports`.
"""
