"""SigLIP and SigLIP 2 have one config, and the file of the vocabulary tells their tokenizers apart."""

import io

import pytest
import sentencepiece

from quorate.models import _model_files, _transformers
from quorate.models._clip import _load_tokenizer, is_cut

PAD, END = 0, 1


@pytest.fixture(scope="module")
def letters():
    """A vocabulary with a token for each letter, and the special tokens of Gemma."""
    file = io.BytesIO()
    sentencepiece.SentencePieceTrainer.train(
        sentence_iterator=iter(["a dog, A DOG! οσς"]),
        model_writer=file,
        model_type="char",
        normalization_rule_name="identity",
        add_dummy_prefix=False,
        remove_extra_whitespaces=False,
        pad_id=PAD,
        eos_id=END,
        bos_id=2,
        unk_id=3,
        minloglevel=2,
    )
    return sentencepiece.SentencePieceProcessor(model_proto=file.getvalue())


def checkpoint(folder, letters, *names):
    (folder / "config.json").write_text('{"model_type": "siglip"}')
    (folder / "model.safetensors").touch()
    for name in names:
        (folder / name).write_bytes(letters.serialized_model_proto())
    return _transformers.find(folder)


@pytest.mark.parametrize(
    ("names", "cleaned", "filler"),
    [
        (["spiece.model"], "a dog ος", END),
        (["tokenizer.model"], "a  dog! οσ", PAD),
        (_model_files.VOCABULARIES, "a dog ος", END),
    ],
)
def test_a_text_is_cleaned_ended_and_filled_as_in_training(tmp_path, letters, names, cleaned, filler):
    tokenizer = _load_tokenizer(checkpoint(tmp_path, letters, *names))
    short, long = tokenizer(["A  DOG! ΟΣ", "a" * 64]).tolist()
    assert short == [*letters.encode(cleaned), END] + [filler] * (63 - len(cleaned))
    assert long == [*letters.encode("a" * 63), END]
    assert [is_cut(tokenizer, "a" * length) for length in (63, 64)] == [False, True]


@pytest.mark.parametrize(("name", "options"), [("spiece.model", None), ("tokenizer.model", {"clean": "lower"})])
def test_only_the_export_of_siglip_2_tells_open_clip_to_use_lower_case(tmp_path, letters, name, options):
    assert checkpoint(tmp_path, letters, name).model_config["text_cfg"].get("tokenizer_kwargs") == options
