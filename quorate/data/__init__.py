"""Everything about the images that clients hold.

images            which images a data set has; findings says what a user should know about them
reading           reads them from folders and tables
backbone_input    from an image file to the input of a backbone; the package `pixels` decodes it
owners            which client owns which images; train_test_split splits what each has
group_split       keeps groups and copies in one part; image_copies finds copies by their thumbnails
features          what a frozen backbone computes for them, cached on disk by feature_cache
shapes            draws the data set `shapes`
"""

from quorate.infra import telemetry

telemetry.turn_off()
