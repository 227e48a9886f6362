"""Storage classes whose blocks lie on a remote S3 server. Blocks enter at `remote_tiers.RemoteTiers`."""
