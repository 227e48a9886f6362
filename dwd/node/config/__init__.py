"""The daemon's configuration: dwd.toml and environment overrides. `load` reads it and reports all errors at once."""
