"""Encodes texts whose first words are given as embeddings, so that a prompt can be learnt by gradient descent."""

from collections.abc import Sequence
from typing import Any

import torch
from torch import nn

from quorate.schemas.errors import ConfigError


def embeddings(model: Any, tokenizer: Any, text: str) -> torch.Tensor:
    """The token embeddings of a text without its start and end: float32 (M, W) on CPU. Raises ConfigError."""
    table = _table(model, tokenizer)
    tokens = tokenizer([text])[0]
    end = int((tokens == tokenizer.eot_token_id).nonzero()[0])
    with torch.no_grad():
        found: torch.Tensor = table(tokens[_start(tokenizer) : end].to(table.weight.device)).float().cpu()
    return found


def encode(model: Any, tokenizer: Any, texts: Sequence[str], context: torch.Tensor) -> torch.Tensor:
    """Features of N texts, with the embeddings of the first M tokens after the start token replaced with `context`.

    context: float32 (M, W). Gradients reach it. Returns float32 (N, D) on its device, raw. Raises ConfigError.
    """
    table, start = _table(model, tokenizer), _start(tokenizer)

    def replace(module: nn.Module, given: Any, found: torch.Tensor) -> torch.Tensor:
        own = context.to(found).expand(len(found), -1, -1)
        return torch.cat([found[:, :start], own, found[:, start + len(context) :]], dim=1)

    with table.register_forward_hook(replace):
        rows: torch.Tensor = model.encode_text(tokenizer(list(texts)).to(table.weight.device))
    return rows.float().to(context.device)


def _start(tokenizer: Any) -> int:
    """Where the words of a text begin: after the start token, which SigLIP does not have."""
    return 1 if hasattr(tokenizer, "sot_token_id") else 0


def _table(model: Any, tokenizer: Any) -> Any:
    """The token embedding of any CLIP whose texts have an end token. Raises ConfigError."""
    text_tower = getattr(model, "text", model)
    if not hasattr(text_tower, "token_embedding") or not hasattr(tokenizer, "eot_token_id"):
        raise ConfigError("this backbone's text tower has no prompt that could be learnt")
    return text_tower.token_embedding
