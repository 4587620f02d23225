"""Plugins that divide images among clients: `split(images, generator)`."""
