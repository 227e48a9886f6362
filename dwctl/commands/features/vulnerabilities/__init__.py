"""Commands for vulnerability scans."""
