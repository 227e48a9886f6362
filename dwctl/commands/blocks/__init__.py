"""Commands for the storage of object data: devices, data placement, redundancy profiles, scrubbing and repair."""
