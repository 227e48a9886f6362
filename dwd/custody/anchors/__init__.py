"""Places outside the cluster that remember roots, so that not even the holder of its key can rewrite the trail."""
