"""The configuration, message formats and responses of SIEM sinks, without I/O."""
