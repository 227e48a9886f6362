"""Commands for the certificate authority and the keyring."""
