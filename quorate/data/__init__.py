"""The images that owners hold, from their files to their features.

datasets       plugins that list a source of images; `reading` reads folders and tables for them
images         which images a data set has; `findings` says what a user should know about them
public_images  lists the images of no owner, on which workers distil
partitions     plugins that divide images among simulated owners
splitting      gives each image an owner and a split; `image_copies` finds copies, which must stay together
encoding       what a frozen backbone computes for the images; `feature_cache` keeps that on disk
shapes         draws the data set `shapes`

It may import `models` and the layers below that (docs/reference/architecture.md).
"""

from quorate.infra import telemetry

telemetry.turn_off()
