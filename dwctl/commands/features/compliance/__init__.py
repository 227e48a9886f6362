"""dwctl compliance and dwctl incident: enforcement, evidence and incident records."""
