"""Finds out how a user's images and labels are laid out, for `quorate init`. Start reading at `search`.

Everything here guesses. The result is written down as the parameters of a data set, which runs follow exactly.
"""
