"""Sends tasks to workers, through Celery or within one process."""
