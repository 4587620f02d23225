"""Sections for the pages of methods that need more than parameters: public images, or a model of the user's."""

PUBLIC_IMAGES = """\
This method needs public images, which belong to no owner but are like theirs. Add `--public FOLDER` to
`quorate init --method`, or name a data set in the key `public`. The folder needs no labels, and may have subfolders.

Only the pool's workers read them. A coordinator with a gateway has one. In Compose, put the images under
`experiments/`, and with Helm into `workers.images`. A run fails at its end if every distillation has failed."""

DIFFERENT_ADAPTERS = """\
In this experiment, four owners train different adapters, one of them on another backbone. Save it as `different.yaml`:

<!-- file: different.yaml -->
```yaml
name: different
data: {name: shapes, params: {per_class: 5}, partition: {name: iid, params: {clients: 4}}}
public: {name: shapes, params: {per_class: 3, seed: 77}}
model: {backbone: {name: tiny}}
method:
  name: fedmd
  params:
    images: 32
    adapters:
      all: {adapter: gate}
      rank-2: {adapter: {name: lora, params: {rank: 2}}, lr: 0.001, clients: [client-0]}
      rank-8: {adapter: {name: lora, params: {rank: 8}}, lr: 0.001, clients: [client-1]}
      larger: {adapter: linear, backbone: small, clients: [client-2]}
rounds: {versions: 3, in_flight: 4, quorum: 4, floor: 4}
```

Then train, and export one owner's model:

```python
import quorate

quorate.run("different.yaml")
quorate.load("different", owner="client-2").export("larger")
```

`clients` names owners or whole sites. `backbone` takes the values of `model.backbone`, with absolute paths. Every
worker also needs the run's own backbone.

With LoRA or another backbone, the public images travel as pixels. A download then has 8 x `images` x `side`² bytes,
which is 16 MB by default. For photographs, raise `side` and lower `images`."""

DISTILLING_WORKERS = """\
Assign the adapters [as for `fedmd`](fedmd.md#owners-with-different-adapters). The workers that make version 0 and that
distil need every backbone. With LoRA, each distillation step passes through the image tower."""

BLACK_BOX = """\
Name your model in `black_box`, as a function or a URL.

- It gets float32 images of the shape (images, 3, height, width). `model.backbone` prepares them, so choose a backbone
  with the right input size.
- It returns logits or log-probabilities.
- It must be deterministic, because gradients are estimated from tiny changes. If it rounds pixels or scores, raise
  `mu`.

In the report, version 0 has your model's accuracy, and zero-shot has the backbone's. The accuracy changes only from
version 4 on. A run with your own black box cannot be exported.

Each training image takes 81 queries per task, or 18 with `estimator: random`. The report's total leaves out retries,
failed or unfinished tasks, and training under `privacy` or `secure_aggregation`.

### A function

It may return a tensor, an array or lists. Save this one as `my_model.py`:

<!-- file: my_model.py -->
```python
import torch


def scores(images: torch.Tensor, classes: list[str]) -> torch.Tensor:
    pixels = images.flatten(1)  # call your model here
    weights = torch.randn(pixels.shape[1], len(classes), generator=torch.Generator().manual_seed(0))
    return pixels @ weights / 100
```

Run your experiment from the same folder. On the command line, set `PYTHONPATH=.` so that Quorate finds the module.

```python
import quorate

quorate.run("images.yaml", name="queried", method={"name": "zoopfl", "params": {"black_box": "my_model:scores"}})
```

### An HTTP endpoint

Workers POST this JSON, with `images` as little-endian float32 in base64:

```json
{"classes": ["cat", "dog"], "shape": [2, 3, 32, 32], "images": "AACAPw..."}
```

Answer with status 200 and one row per image:

```json
{"scores": [[2.31, -0.52], [0.18, 1.94]]}
```

An image of 224 x 224 pixels takes 0.8 MB, so lower `query_batch` for those. Timeouts, failed connections and the
statuses 408, 429, 500, 502, 503 and 504 are retried after pauses of 0.25 to 30 s, or `Retry-After`. Other statuses,
redirects, wrong shapes and answers above 64 KiB plus 64 bytes per score fail the task.

The URL must have no password and no query. If the service needs a token or a proxy, call it from a function.

### Consent

A black box sees the images almost unchanged. So a site refuses the run unless its `site.yaml` lists the exact URL or
function:

```yaml
data: {name: folder, params: {root: images}}
endpoints: ["https://models.example.org/scores"]
plugins: ["my_model:scores"]
```

`quorate predict` needs the same consent through `--plugin`. The pool's workers need none: they trust the experiment."""

GUIDES = {
    "perada": {"Public images": PUBLIC_IMAGES},
    "fedmd": {"Public images": PUBLIC_IMAGES, "Owners with different adapters": DIFFERENT_ADAPTERS},
    "feddf": {"Public images": PUBLIC_IMAGES, "Owners with different adapters": DISTILLING_WORKERS},
    "zoopfl": {"Use your own model": BLACK_BOX},
}
"""By method, the text under each heading."""
