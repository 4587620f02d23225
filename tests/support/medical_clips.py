"""Small models with random weights, in the formats of MedSigLIP and BiomedCLIP."""

import io
import json
from string import ascii_lowercase

import open_clip
import sentencepiece
import torch
import transformers

BIOMEDBERT = "microsoft/BiomedNLP-BiomedBERT-base-uncased-abstract"
WORDS = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]", *ascii_lowercase, *(f"##{c}" for c in ascii_lowercase)]
NARROW = {"hidden_size": 24, "intermediate_size": 58, "num_attention_heads": 2, "num_hidden_layers": 4}


def _add_noise(model):
    """Norms and biases begin alike, which would hide a mix-up."""
    for parameter in model.eval().requires_grad_(False).parameters():
        parameter.add_(0.1 * torch.randn_like(parameter))
    return model


def save_medsiglip(folder, side=448, text=None):
    """Write a SiglipModel with patches of 14 pixels, its processor and its tokenizer. Returns the model."""
    config = transformers.SiglipConfig(
        text_config=NARROW | {"vocab_size": 32, "bos_token_id": None, "eos_token_id": 1} | (text or {}),
        vision_config=NARROW | {"patch_size": 14, "image_size": side},
    )
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(0)
        model = _add_noise(transformers.SiglipModel(config))
    model.save_pretrained(folder)
    transformers.SiglipImageProcessor(size={"height": side, "width": side}).save_pretrained(folder)
    pieces, special = io.BytesIO(), {"pad_id": 0, "eos_id": 1, "unk_id": 2, "bos_id": -1}
    sentencepiece.SentencePieceTrainer.train(
        sentence_iterator=iter([ascii_lowercase]), model_writer=pieces, model_type="char", minloglevel=2, **special
    )
    (folder / "spiece.model").write_bytes(pieces.getvalue())
    (folder / "tokenizer_config.json").write_text('{"tokenizer_class": "SiglipTokenizer"}')
    return model


def biomedclip_config(image_tower="vit_base_patch16_224", side=224, text_tower=BIOMEDBERT):
    """By default, the published architecture."""
    return {
        "embed_dim": 512,
        "vision_cfg": {"timm_model_name": image_tower, "timm_pool": "", "timm_proj": "linear", "image_size": side},
        "text_cfg": {
            "hf_model_name": text_tower,
            "hf_tokenizer_name": text_tower,
            "hf_proj_type": "mlp",
            "hf_pooler_type": "cls_last_hidden_state_pooler",
            "context_length": 256,
        },
    }


def save_biomedclip(folder, text_tower=BIOMEDBERT):
    """Write timm's ViT for tests (6 blocks of width 64), and a narrow BERT with its config. Returns the model."""
    config = biomedclip_config("test_vit", 160, text_tower) | {"embed_dim": 16}
    transformers.BertConfig(vocab_size=len(WORDS), **NARROW).save_pretrained(folder / "text_tower")
    text = config["text_cfg"] | {"hf_model_name": str(folder / "text_tower"), "hf_model_pretrained": False}
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(0)
        model = _add_noise(open_clip.CustomTextCLIP(**config | {"text_cfg": text}))
    positions = {"text.transformer.embeddings.position_ids": torch.arange(512)[None]}  # as older libraries saved them
    torch.save(model.state_dict() | positions, folder / "open_clip_pytorch_model.bin")
    (folder / "open_clip_config.json").write_text(json.dumps({"model_cfg": config}))
    (folder / "vocab.txt").write_text("\n".join(WORDS))
    (folder / "tokenizer_config.json").write_text('{"tokenizer_class": "BertTokenizer"}')
    return model
