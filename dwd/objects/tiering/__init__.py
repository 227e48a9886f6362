"""Storage classes whose blocks are stored on a remote S3 server. Blocks enter at `remote_tiers.RemoteTiers`."""
