"""The composition root: builds every part of a node, starts and stops them in order, and holds the `dwd` command.

It decides nothing that another package could decide: it reads settings, passes them on, and connects packages.
A command enters in `cli`, and the daemon starts in `main.run_daemon`. `serving` accepts requests, and `network`
calls other nodes. Everything outside the process is reached through `ports`.
"""
