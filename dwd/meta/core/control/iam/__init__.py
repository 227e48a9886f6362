"""Identity and access management (IAM): policies, groups, roles, identity providers, and the limits of keys."""
