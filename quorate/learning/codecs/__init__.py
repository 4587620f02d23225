"""Plugins that compress the updates of clients."""
