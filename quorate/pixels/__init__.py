"""From an image file to the pixels that a backbone takes. `data` and `models` both build on this package.

image_files         opens image files; decoding turns their bytes into pixels, with dicom, bit_depth and other_formats
jpeg_reduction      decodes a large JPEG at a fraction of its size
no_data             tells whether a declared "no data" value changes the pixels
previews            decodes files for a quick look, within a limit on the work
image_transform     resizes and scales pixels
decoding_processes  does both for many files

It may import `compute` and the layers below that (docs/reference/architecture.md).
"""

from quorate.infra import telemetry

telemetry.turn_off()
