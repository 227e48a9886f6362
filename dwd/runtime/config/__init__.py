"""The sections of dwd.toml and the paths that several packages read. `dwd.node.config` loads the file."""
