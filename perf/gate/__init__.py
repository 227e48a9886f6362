"""The gate against losses of speed: `make perf-gate`."""
