#!/usr/bin/env bash
# Pin every dependency with hashes, for every platform. Run it after a change of pyproject.toml: what is pinned stays as it
# is where it still fits; `compile.sh --upgrade` takes the newest of everything.
#   base.txt   what Quorate needs to run and the extra `dicom`, without torch
#   torch.txt  torch, torchvision and what they bring: replaced as a whole for another build of torch
#   torch-cpu.txt  the CPU builds of the same torch and torchvision; with hashes if their index can be reached
#   dev.txt    the other extras but `local`, tests and linters
#   lowest.txt the lowest versions that pyproject.toml allows, for `make test-lowest`
# It leaves torch-cuda12.txt alone, because no later torch has that build.
set -euo pipefail
cd "$(dirname "$0")/.."
opt=(--universal --python-version 3.14 --generate-hashes --no-emit-index-url --no-emit-find-links --no-annotate --no-header --quiet)
all=$(mktemp -d)
trap 'rm -rf "$all"' EXIT
cat requirements/{base,torch,dev}.txt >"$all/all.txt" # uv holds to what the output names already
uv pip compile pyproject.toml "$@" --extra={dicom,heic,huggingface,mlflow,onnx,tensorboard} --group dev "${opt[@]}" -o "$all/all.txt"
uv pip compile pyproject.toml --extra=dicom -c "$all/all.txt" "${opt[@]}" -o "$all/runtime.txt"
printf 'torch\ntorchvision\n' | uv pip compile - -c "$all/all.txt" "${opt[@]}" -o "$all/torch.txt"
python3 - "$all" <<'PY'
import pathlib, re, sys
def blocks(path):
    return {m.group(1): m.group(0) for m in re.finditer(r"(?m)^([A-Za-z0-9_.\-]+==\S+)[^\n]*\n(?:    [^\n]*\n)*", path.read_text())}
tmp, out = pathlib.Path(sys.argv[1]), pathlib.Path("requirements")
every, runtime, torch = (blocks(tmp / f"{n}.txt") for n in ("all", "runtime", "torch"))
# What torch shares with the rest (numpy, jinja2, ...) stays in base.txt, so that torch.txt can be left out whole.
own = re.compile(r"(torch|torchvision|triton|nvidia-.*|cuda-.*)==")
heads = {"base": "# Run time, without torch.", "torch": "# torch: the builds of the package index (CUDA on Linux).", "dev": "# Extras, tests, linters."}
split = {"base": {}, "torch": {}, "dev": {}}
for name, text in every.items():
    split["torch" if own.match(name) else "base" if name in runtime else "dev"][name] = text
for part, found in split.items():
    (out / f"{part}.txt").write_text(f"{heads[part]} Made by requirements/compile.sh.\n" + "".join(found[k] for k in sorted(found)))
    print(part, len(found))
PY
python3 requirements/compile_lowest.py

cpu=requirements/torch-cpu.txt
pinned() { grep -oE '^torch(vision)?==[^ ]+' "$1"; }
pinned requirements/torch.txt | sed 's/$/+cpu/' >"$all/cpu.in"
index=$(sed -n 's/^--index-url //p' $cpu)
if ! uv pip compile "$all/cpu.in" --no-deps --index "$index" --default-index "$index" "${opt[@]}" -o "$all/cpu.txt"; then
  if [ "$(pinned $cpu)" = "$(cat "$all/cpu.in")" ]; then echo "$cpu stays as it is" && exit; fi
  echo "$cpu has no hashes: run this again where $index can be reached"
  cp "$all/cpu.in" "$all/cpu.txt"
fi
head -n 2 $cpu | cat - "$all/cpu.txt" >"$all/cpu.new"
cp "$all/cpu.new" $cpu
