"""Lists, restores and purges the trash, makes it give way to writes, and warns of emptied buckets."""
