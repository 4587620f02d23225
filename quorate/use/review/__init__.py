"""`quorate review`: finds the images whose labels are probably wrong. Everything stays on this machine."""
