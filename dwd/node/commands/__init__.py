"""The subcommands of `dwd` that `dwd.node.cli` does not define itself."""
