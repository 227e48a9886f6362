"""Commands for the block store: devices, layouts, profiles, scrubbing and repair."""
