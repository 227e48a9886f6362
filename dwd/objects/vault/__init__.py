"""Keeps the cluster logged in to HashiCorp Vault, and checks that the encryption keys there can be fetched."""
