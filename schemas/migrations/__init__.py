"""The one folder that knows the past: it turns stored JSON values of formats 1 to 12 into today's when they are read.

It never rewrites a finished run. Each file has one kind of record.
"""
