"""The contract between the node and its features, the modules in `dwd.features`. Start at `feature.Feature`."""
