"""Gives the tensors of a CLIPModel or SiglipModel of transformers the names and shapes that open_clip uses."""

import torch

from quorate.compute.tensors import Tensors

BLOCK = {
    "layer_norm1": "ln_1",
    "layer_norm2": "ln_2",
    "self_attn": "attn",
    "qkv.": "in_proj_",
    "mlp.fc1": "mlp.c_fc",
    "mlp.fc2": "mlp.c_proj",
}
CLIP = {
    "text_model.embeddings.token_embedding": "token_embedding",
    "text_model.embeddings.position_embedding.weight": "positional_embedding",
    "text_model.encoder.layers": "transformer.resblocks",
    "text_model.final_layer_norm": "ln_final",
    "vision_model.embeddings.class_embedding": "visual.class_embedding",
    "vision_model.embeddings.patch_embedding": "visual.conv1",
    "vision_model.embeddings.position_embedding.weight": "visual.positional_embedding",
    "vision_model.pre_layrnorm": "visual.ln_pre",  # transformers spells it so
    "vision_model.encoder.layers": "visual.transformer.resblocks",
    "vision_model.post_layernorm": "visual.ln_post",
    **BLOCK,
}
TRANSPOSED = {"text_projection.weight": "text_projection", "visual_projection.weight": "visual.proj"}

SIGLIP_TEXT = {
    "text_model": "text",
    "embeddings.token_embedding": "token_embedding",
    "embeddings.position_embedding.weight": "positional_embedding",
    "encoder.layers": "transformer.resblocks",
    "final_layer_norm": "ln_final",
    "head": "text_projection",
    **BLOCK,
}
SIGLIP_VISION = {
    "vision_model": "visual.trunk",
    "embeddings.patch_embedding": "patch_embed.proj",
    "embeddings.position_embedding.weight": "pos_embed",
    "encoder.layers": "blocks",
    "post_layernorm": "norm",
    "head.attention": "attn_pool",
    "head": "attn_pool",
    "probe": "latent",
    "layer_norm": "norm",
    "layernorm": "norm",
    "self_attn": "attn",
    "out_proj": "proj",
}
"""Parts of names, replaced in this order. SigLIP's image tower is timm's."""

IMAGE_LAYERS = {
    "trunk.": "",
    ".weight": "",
    "conv1": "embeddings.patch_embedding",
    "patch_embed.proj": "embeddings.patch_embedding",
    "transformer.resblocks": "encoder.layers",
    "blocks": "encoder.layers",
    "in_proj_weight": "qkv",
    "attn.proj": "attn.out_proj",
    ".attn.": ".self_attn.",
    "c_fc": "fc1",
    "c_proj": "fc2",
    "attn_pool.mlp": "head.mlp",
    "attn_pool": "head.attention",
}
"""The way back, for the matrices of both image towers."""


def for_open_clip(tensors: Tensors) -> Tensors:
    """The converted tensors. Unknown ones stay, so that loading them fails with their name."""
    found = {name: t for name, t in tensors.items() if not name.endswith(".position_ids")}
    for query in [name for name in found if ".q_proj." in name]:
        parts = [query.replace(".q_proj.", f".{part}_proj.") for part in "qkv"]
        found[query.replace(".q_proj.", ".qkv.")] = torch.cat([found.pop(p) for p in parts if p in found])
    return _siglip(found) if "logit_bias" in found else _clip(found)


def image_layer(matrix: str) -> str:
    """The layer of transformers for a matrix of open_clip's image tower.

    Where they divide attention differently, the last part stays: `qkv`, and `q`, `kv` or `proj` in SigLIP's pool.
    """
    return f"vision_model.{_renamed(matrix, IMAGE_LAYERS)}"


def _clip(tensors: Tensors) -> Tensors:
    found = {_renamed(name, CLIP): t for name, t in tensors.items()}
    for name in TRANSPOSED.keys() & found.keys():
        found[TRANSPOSED[name]] = found.pop(name).t()
    return found


def _siglip(tensors: Tensors) -> Tensors:
    found = {}
    for theirs, tensor in tensors.items():
        name = _renamed(theirs, SIGLIP_TEXT if theirs.startswith("text_model.") else SIGLIP_VISION)
        if ".attn_pool.in_proj_" in name:
            width = len(tensor) // 3
            found[name.replace("in_proj_", "q.")] = tensor[:width]
            found[name.replace("in_proj_", "kv.")] = tensor[width:]
        else:
            found[name] = tensor[None] if name.endswith(".pos_embed") else tensor
    return found


def _renamed(name: str, parts: dict[str, str]) -> str:
    for theirs, ours in parts.items():
        name = name.replace(theirs, ours)
    return name
