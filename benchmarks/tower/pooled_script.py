"""What a user with cached features would run instead: `python pooled_script.py FILE.npz`. It imports no Quorate."""

import sys

import numpy as np
import torch
from sklearn.linear_model import LogisticRegression

if __name__ == "__main__":
    data = np.load(sys.argv[1])
    train, val, test = ((torch.from_numpy(data[f"{p}_x"]).numpy(), data[f"{p}_y"]) for p in ("train", "val", "test"))
    models = [LogisticRegression(alpha=1 / c, max_iter=500).fit(*train) for c in data["inverse_penalties"]]
    print(max(models, key=lambda model: model.score(*val)).score(*test))
