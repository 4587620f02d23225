# VLCS, leave one domain out, with the settings of the FedCLIP paper (see pacs.yaml for the folds and for personalisation).
# The archive's folder goes to data/VLCS. One archive names class folders, another numbers them and has a folder `full`.
# Only the total of 10,729 images is confirmed, not the numbers per domain or the numbered folders.
# If your numbers differ, add --set data.params.expect=null.
name: vlcs
seed: 0
data:
  name: folder
  params:
    root: ../data/VLCS
    domains:
      Caltech101: [Caltech101/full, Caltech101, CALTECH/full, CALTECH]
      LabelMe: [LabelMe/full, LabelMe, LABELME/full, LABELME]
      SUN09: [SUN09/full, SUN09, SUN/full, SUN]
      VOC2007: [VOC2007/full, VOC2007, PASCAL/full, PASCAL]
    classes: {"0": bird, "1": car, "2": chair, "3": dog, "4": person}
    expect: {classes: 5, images: {Caltech101: 1415, LabelMe: 2656, SUN09: 3282, VOC2007: 3376}}
  split: permutation
  hold_out: [SUN09]
  partition: {name: by_domain}
model:  # as in the paper: exact features, and no share of zero-shot for the held-out domain
  backbone: {name: open_clip, params: {model: ViT-B-32-quickgelu, pretrained: openai, precision: fp32, reduced_decoding: false}}
  zero_shot_for_visitors: 0
method: {name: fedclip, params: {preset: paper}}
rounds: {versions: 200, in_flight: 4, quorum: 4, floor: 3, grace_s: 0, deadline_s: 3600, max_staleness: 0, min_updates: 0, keep_latest: false}
evaluate: {every: 10}
