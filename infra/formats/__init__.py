"""Reads the files that people write: YAML, tables and workbooks."""
