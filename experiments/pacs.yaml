# PACS as in the FedCLIP paper: three domains train, one is held out and only evaluated; all its settings are the paper's.
# The archive's folder goes to data/PACS, or: --set data.params.root=/where/it/is. Then `quorate check experiments/pacs.yaml`.
# Generalisation: `sketch` in the result's line "Version N did best on the validation images", because the paper reports that
# version and not the last; the other folds by --set 'data.hold_out=[photo]' and so on. Personalisation: each
# owner's accuracy on its own 20 %, in the same run; with all four domains by --set 'data.hold_out=[]'.
# This file evaluates every tenth version. `python -m benchmarks.parity --root PACS` chooses among all, like the paper.
name: pacs
seed: 0
data:
  name: folder
  params:
    root: ../data/PACS
    domains:
      art_painting: [art_painting, kfold/art_painting]
      cartoon: [cartoon, kfold/cartoon]
      photo: [photo, kfold/photo]
      sketch: [sketch, kfold/sketch]
    expect: {classes: 7, images: {art_painting: 2048, cartoon: 2344, photo: 1670, sketch: 3929}}
  split: permutation
  hold_out: [sketch]
  partition: {name: by_domain}
model:  # as in the paper: exact features, and no share of zero-shot for the held-out domain
  backbone: {name: open_clip, params: {model: ViT-B-32-quickgelu, pretrained: openai, precision: fp32, reduced_decoding: false}}
  zero_shot_for_visitors: 0
method: {name: fedclip, params: {preset: paper}}
rounds: {versions: 200, in_flight: 4, quorum: 4, floor: 3, grace_s: 0, deadline_s: 3600, max_staleness: 0, min_updates: 0, keep_latest: false}
evaluate: {every: 10}
