"""Identity and access management (IAM): policies, groups, roles, identity providers, and restricted access keys."""
