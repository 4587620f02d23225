"""Tunes scikit-learn's logistic regression on the pooled features of a made-up set, and prints its row as JSON."""

import json
import sys
import time
from pathlib import Path

import numpy as np
from sklearn.linear_model import LogisticRegression
from sklearn.preprocessing import StandardScaler

from benchmarks.scale import made_up
from quorate.data.encoding._statistics import image_features

INVERSE_PENALTIES = (2e-4, 1e-3, 5e-3, 3e-2)


def row(folder: Path) -> list[str]:
    """Return the cells for four fits, on a split 60/20/20 of its own. Reading the features is not timed."""
    owners, y = np.load(folder / made_up.LABELS)
    features = image_features(made_up.features_in(folder), with_statistics=True)
    x = StandardScaler().fit_transform(features.images(made_up.files(folder, owners, y)).features.numpy())
    fifth = np.arange(len(y)) % 5
    train, val, test = ((x[part], y[part]) for part in (fifth < 3, fifth == 3, fifth == 4))
    model, began, used = LogisticRegression(max_iter=200, warm_start=True), time.monotonic(), time.process_time()
    scores = [(model.set_params(C=c).fit(*train).score(*val), model.score(*test)) for c in INVERSE_PENALTIES]
    costs = [f"{time.process_time() - used:,.0f}", f"{time.monotonic() - began:,.0f}"]
    return ["scikit-learn, pooled", *costs, "", "", "", f"{100 * max(scores, key=lambda pair: pair[0])[1]:.1f}", ""]


if __name__ == "__main__":
    print(json.dumps(row(Path(sys.argv[1]))))
