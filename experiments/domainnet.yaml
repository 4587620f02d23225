# DomainNet, leave one domain out, with the settings of the FedCLIP paper (see pacs.yaml for the folds and for
# personalisation). Its six archives go to data/DomainNet. How many images there are depends on the release: not checked.
# The number of classes is unconfirmed too. If your numbers differ, add --set data.params.expect=null.
name: domainnet
seed: 0
data:
  name: folder
  params:
    root: ../data/DomainNet
    domains:
      clipart: [clipart]
      infograph: [infograph]
      painting: [painting]
      quickdraw: [quickdraw]
      real: [real]
      sketch: [sketch]
    expect: {classes: 345}
  split: permutation
  hold_out: [sketch]
  partition: {name: by_domain}
model:  # as in the paper: exact features, and no share of zero-shot for the held-out domain
  backbone: {name: open_clip, params: {model: ViT-B-32-quickgelu, pretrained: openai, precision: fp32, reduced_decoding: false}}
  zero_shot_for_visitors: 0
method: {name: fedclip, params: {preset: paper}}
rounds: {versions: 200, in_flight: 6, quorum: 6, floor: 5, grace_s: 0, deadline_s: 14400, max_staleness: 0, min_updates: 0, keep_latest: false}
evaluate: {every: 10}
