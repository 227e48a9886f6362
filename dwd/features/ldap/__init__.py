"""Signs in the people of an LDAP directory or Active Directory, and keeps their users in step with it."""
