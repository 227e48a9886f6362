"""The policies of users, groups and roles, temporary sessions, and the tokens of OIDC providers."""
