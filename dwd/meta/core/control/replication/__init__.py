"""The control group's multi-region state: the federation config, and the replicated users, keys and buckets."""
