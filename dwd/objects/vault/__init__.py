"""Keeps the cluster logged in to Vault, and checks that the encryption keys kept there can be fetched."""
