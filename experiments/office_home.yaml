# Office-Home, leave one domain out, with the settings of the FedCLIP paper (see pacs.yaml for the folds and for
# personalisation). The archive's folder goes to data/OfficeHome.
# Only the total of 15,588 images is confirmed. If your numbers differ, add --set data.params.expect=null.
name: office_home
seed: 0
data:
  name: folder
  params:
    root: ../data/OfficeHome
    domains:
      Art: [Art]
      Clipart: [Clipart]
      Product: [Product]
      Real_World: [Real World, Real_World, RealWorld]
    expect: {classes: 65, images: {Art: 2427, Clipart: 4365, Product: 4439, Real_World: 4357}}
  split: permutation
  hold_out: [Clipart]
  partition: {name: by_domain}
model:  # as in the paper: exact features, and no share of zero-shot for the held-out domain
  backbone: {name: open_clip, params: {model: ViT-B-32-quickgelu, pretrained: openai, precision: fp32, reduced_decoding: false}}
  zero_shot_for_visitors: 0
method: {name: fedclip, params: {preset: paper}}
rounds: {versions: 200, in_flight: 4, quorum: 4, floor: 3, grace_s: 0, deadline_s: 3600, max_staleness: 0, min_updates: 0, keep_latest: false}
evaluate: {every: 10}
