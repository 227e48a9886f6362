"""Reports what buckets and folders hold: `dwctl du`, and each bucket's size as a metric."""
