"""Makes the trash give way to writes, reports how far back it reaches, and warns of emptied buckets."""
