"""The verbs of the `dwd` command that `dwd.node.cli` does not define itself."""
