"""What benchmarks and demos share: clusters, load generators, meters and reports."""
