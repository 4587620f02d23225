# `quorate run pacs`: PACS from the Hugging Face hub, with the settings of the FedCLIP paper. Three domains train, and one is
# held out and only evaluated. Images and weights are downloaded once. For a copy of your own see experiments/pacs.yaml.
name: pacs
data:
  name: huggingface
  params: {name: flwrlabs/pacs, domain: domain}
  split: permutation
  hold_out: [sketch]
  partition: {name: by_domain}
model:  # as in the paper: exact features, and no share of zero-shot for the held-out domain
  backbone: {name: open_clip, params: {model: ViT-B-32-quickgelu, pretrained: openai, precision: fp32, reduced_decoding: false}}
  zero_shot_for_visitors: 0
method: {name: fedclip, params: {preset: paper}}
rounds: {versions: 200, in_flight: 4, quorum: 4, floor: 3, grace_s: 0, deadline_s: 3600, max_staleness: 0, min_updates: 0, keep_latest: false}
evaluate: {every: 10}
