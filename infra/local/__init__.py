"""Starts and watches servers and other processes on this machine."""
