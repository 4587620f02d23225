# The method `lora` tunes the image tower of the bundled CLIP, which knows icons, on drawn shapes in several styles.
# The report compares the result with a probe on frozen features.
name: tuning
data: {name: shapes, params: {per_class: 10}, partition: {name: by_domain}}
model: {backbone: {name: small}}
method: {name: lora}
augment: [crop, flip]
