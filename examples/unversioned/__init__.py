"""An example feature: it warns about buckets that keep no versions."""
