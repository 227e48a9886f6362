"""dwctl compliance and dwctl incident: enforce compliance frameworks, export evidence and record incidents."""
