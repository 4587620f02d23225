"""A small CLIPModel of transformers with random weights."""

import torch
import transformers


def save_clip(folder, activation="quick_gelu"):
    both = {"num_hidden_layers": 2, "hidden_act": activation, "intermediate_size": 29}
    config = transformers.CLIPConfig(
        text_config=both | {"hidden_size": 16, "num_attention_heads": 2, "max_position_embeddings": 16},
        vision_config=both | {"hidden_size": 24, "num_attention_heads": 3, "image_size": 32, "patch_size": 8},
        projection_dim=12,
    )
    with torch.random.fork_rng():
        torch.manual_seed(0)
        model = transformers.CLIPModel(config).eval().requires_grad_(False)
        for parameter in model.parameters():  # norms and biases begin alike, which would hide a mix-up
            parameter.add_(0.2 * torch.randn_like(parameter))
    model.save_pretrained(folder)
    return model
