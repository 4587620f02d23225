"""What users would write without Quorate, if all images were in one place and their features in a file.

`python -m benchmarks.timing.alternatives NAME [ARGUMENT]` calls one function in the folder of a set. Each imports only
what it needs, as a script would.
"""
# ruff: noqa: PLC0415

import csv
import io
import json
import pickle
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np

PENALTIES = (5000, 1000, 200, 33)
EMBEDDING = 768
SIGLIP = "google/siglip-base-patch16-224"
MODEL, ACCURACY = Path("pooled.pickle"), Path("pooled.txt")


def features() -> Any:
    return np.load("features.npy").astype(np.float32)


def labels() -> Any:
    return np.load("labels.npy")[1]


def listed() -> Any:
    from torchvision.datasets import ImageFolder

    return [ImageFolder(owner) for owner in Path("data").iterdir()]


def decoded() -> int:
    from PIL import Image

    return sum(Image.open(file).convert("RGB").width for file in Path("data").rglob("*.png"))


def tuned() -> None:
    """Fit four penalties on three fifths of the images, choose on the fourth, and test on the last."""
    import copy

    from sklearn.linear_model import LogisticRegression
    from sklearn.pipeline import make_pipeline
    from sklearn.preprocessing import StandardScaler

    scaler = StandardScaler()
    x = scaler.fit_transform(features())
    y = labels()
    fifth = np.arange(len(y)) % 5
    train, val, test = ((x[part], y[part]) for part in (fifth < 3, fifth == 3, fifth == 4))
    model = LogisticRegression(max_iter=200, warm_start=True)
    fits = [copy.deepcopy(model.set_params(alpha=penalty).fit(*train)) for penalty in PENALTIES]
    best = max(fits, key=lambda fit: fit.score(*val))
    MODEL.write_bytes(pickle.dumps(make_pipeline(scaler, best)))
    ACCURACY.write_text(f"{100 * best.score(*test):.1f} %", encoding="utf-8")


def model() -> Any:
    return pickle.loads(MODEL.read_bytes())


def predicted() -> None:
    csv.writer(sys.stdout).writerows(model().predict_proba(features()).round(4))


def evaluated() -> str:
    from sklearn.metrics import classification_report

    return str(classification_report(labels(), model().predict(features()), zero_division=0))


def _probe() -> Any:
    from sklearn.linear_model import LogisticRegression
    from sklearn.pipeline import make_pipeline
    from sklearn.preprocessing import StandardScaler

    return make_pipeline(StandardScaler(), LogisticRegression(alpha=PENALTIES[1], max_iter=200))


def reviewed() -> Any:
    """Rank the images by the probability of their labels under five-fold cross-validation."""
    from sklearn.model_selection import cross_val_predict

    y = np.unique(labels(), return_inverse=True)[1]
    return cross_val_predict(_probe(), features(), y, method="predict_proba")[np.arange(len(y)), y].argsort()


def adapted() -> float:
    """Cross-validate a probe on the first owner, and fit it."""
    from sklearn.model_selection import cross_val_score

    is_own = np.load("labels.npy")[0] == 0
    own = features()[is_own], labels()[is_own]
    _probe().fit(*own)
    return float(cross_val_score(_probe(), *own).mean())


def searcher() -> Callable[[str], Any]:
    """Return what finds the ten best images for a text."""
    import faiss
    import open_clip
    import torch

    tower = open_clip.create_model("local-dir:tower").eval()
    tokenizer = open_clip.get_tokenizer("local-dir:tower")
    vectors = features()[:, :EMBEDDING].copy()
    faiss.normalize_L2(vectors)
    index = faiss.IndexFlatIP(EMBEDDING)
    index.add(vectors)
    return torch.no_grad()(lambda text: index.search(tower.encode_text(tokenizer([text])).numpy(), 10))


def searched() -> Any:
    return searcher()("a boat")


def doubtful() -> Any:
    """Choose the 20 images with the smallest margins."""
    second, first = np.sort(model().predict_proba(features()))[:, -2:].T
    return (first - second).argsort()[:20]


def classifier() -> Callable[[list[Any]], Any]:
    """Return what classifies PIL images with SigLIP's image tower in fp32, on all cores, and a linear head."""
    import torch
    from transformers import AutoImageProcessor, SiglipVisionModel, logging

    logging.set_verbosity_error()  # it would list the weights of the text tower
    tower, preprocess = SiglipVisionModel.from_pretrained(SIGLIP), AutoImageProcessor.from_pretrained(SIGLIP)
    head = torch.nn.Linear(EMBEDDING, 2)

    def classify(images: list[Any]) -> Any:
        return head(tower(**preprocess(images, return_tensors="pt")).pooler_output).softmax(dim=1)

    return torch.no_grad()(classify)


def classified() -> Any:
    from PIL import Image

    return classifier()([Image.open(file) for file in Path("new").rglob("*.jpg")])


def served(port: str) -> None:
    """Answer the two requests that the rows send to `quorate serve`."""
    import base64

    import uvicorn
    from PIL import Image
    from starlette.applications import Starlette
    from starlette.requests import Request
    from starlette.responses import JSONResponse
    from starlette.routing import Route

    classify = classifier()

    async def answer(request: Request) -> JSONResponse:
        body = await request.body()
        is_batch = request.url.path.endswith("/infer")
        files = map(base64.b64decode, json.loads(body)["inputs"][0]["data"]) if is_batch else [body]
        return JSONResponse(classify([Image.open(io.BytesIO(file)) for file in files]).tolist())

    uvicorn.run(Starlette(routes=[Route("/{path:path}", answer, methods=["POST"])]), host="127.0.0.1", port=int(port))


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
