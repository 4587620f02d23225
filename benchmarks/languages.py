"""`python -m benchmarks.languages FOLDER BACKBONE`: which languages a backbone understands (docs/captions.md).

FOLDER has the images of PACS, as STYLE/CLASS/FILE. Each chooses among 28 texts in one language, such as "a sketch: a
dog". The translations are model-written.
"""

from itertools import product
from pathlib import Path

import click

from quorate.data.encoding.features import Features
from quorate.infra import settings
from quorate.infra.plugins import load
from quorate.schemas.experiment import Model
from quorate.schemas.input_parsing import parse_input

STYLES = ("art_painting", "cartoon", "photo", "sketch")
CLASSES = ("dog", "elephant", "giraffe", "guitar", "horse", "house", "person")
NOUNS = {
    "English": "a dog, an elephant, a giraffe, a guitar, a horse, a house, a person",
    "German": "ein Hund, ein Elefant, eine Giraffe, eine Gitarre, ein Pferd, ein Haus, ein Mensch",
    "French": "un chien, un éléphant, une girafe, une guitare, un cheval, une maison, une personne",
    "Spanish": "un perro, un elefante, una jirafa, una guitarra, un caballo, una casa, una persona",
    "Polish": "pies, słoń, żyrafa, gitara, koń, dom, człowiek",
    "Turkish": "bir köpek, bir fil, bir zürafa, bir gitar, bir at, bir ev, bir insan",
    "Russian": "собака, слон, жираф, гитара, лошадь, дом, человек",
    "Arabic": "كلب, فيل, زرافة, غيتار, حصان, منزل, شخص",
    "Chinese": "一只狗, 一头大象, 一只长颈鹿, 一把吉他, 一匹马, 一栋房子, 一个人",
    "Japanese": "犬, 象, キリン, ギター, 馬, 家, 人",
}
KINDS = {
    "English": "an oil painting, a cartoon, a photo, a sketch",
    "German": "ein Ölgemälde, eine Comiczeichnung, ein Foto, eine Skizze",
    "French": "une peinture à l'huile, un dessin animé, une photo, un croquis",
    "Spanish": "una pintura al óleo, un dibujo animado, una foto, un boceto",
    "Polish": "obraz olejny, kreskówka, zdjęcie, szkic",
    "Turkish": "yağlı boya tablo, çizgi film, fotoğraf, eskiz",
    "Russian": "картина маслом, мультфильм, фотография, набросок",
    "Arabic": "لوحة زيتية, رسوم متحركة, صورة فوتوغرافية, رسم تخطيطي",
    "Chinese": "油画, 卡通, 照片, 素描",
    "Japanese": "油絵, 漫画, 写真, スケッチ",
}


@click.command(help=__doc__)
@click.argument("folder", type=Path)
@click.argument("backbone")
@click.option("--per-class", default=4, help="The first images of each style and class.")
def main(folder: Path, backbone: str, per_class: int) -> None:
    choice = parse_input(Model, {"backbone": backbone}, lambda _: None).backbone
    features = Features(load("quorate.models", choice), settings.read().cache)
    folders = [folder / style / name for style, name in product(STYLES, CLASSES)]
    labels = {path: k for k, own in enumerate(folders) for path in sorted(own.iterdir())[:per_class]}
    images = features.images(list(labels)).features
    for language, nouns in NOUNS.items():
        texts = [f"{kind}: {noun}" for kind, noun in product(KINDS[language].split(", "), nouns.split(", "))]
        chosen = (images @ features.texts(texts, ("{}",)).T).argmax(dim=1).tolist()
        right = sum(own == label for own, label in zip(chosen, labels.values(), strict=True))
        click.echo(f"{language}: {100 * right / len(labels):.0f} % of {len(labels)} images")


if __name__ == "__main__":
    main()
