"""The data set `shapes`: twelve things, drawn in four styles."""
