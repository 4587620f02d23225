# One image for all roles: orchestrator, worker and Celery Flower differ only in their command (compose.yaml, charts/).
# There is no syntax line, because BuildKit's built-in frontend is sufficient and needs no download.
ARG PYTHON_IMAGE=python:3.14-slim-bookworm

# These files are mounted and never copied into the image, because a user's own may hold the password of a mirror.
FROM scratch AS torch-pins
ARG TORCH_REQUIREMENTS=
COPY requirements/install_torch.py requirements/torch.txt requirements/torch-cpu.txt requirements/torch-cuda12.txt /
COPY requirements/base.txt /
COPY ${TORCH_REQUIREMENTS:-requirements/torch.txt} /chosen.txt

# Further libraries, e.g. requirements/dev.txt for the extras. The default adds nothing.
FROM torch-pins AS extra-pins
ARG EXTRA_REQUIREMENTS=requirements/base.txt
COPY ${EXTRA_REQUIREMENTS} /extra.txt

FROM ${PYTHON_IMAGE} AS wheel
WORKDIR /src
RUN python -m venv --without-pip /opt/build
COPY requirements/base.txt requirements/dev.txt requirements/
# The build backend is installed with the pins and hashes of dev.txt, too.
RUN --mount=type=cache,target=/root/.cache/pip \
    awk '/^[^ ]/ {on = /^(hatchling|packaging|pathspec|pluggy|tomlkit|trove-classifiers)==/} on' requirements/*.txt >build.txt \
    && pip --python /opt/build install --no-compile --no-deps --require-hashes -r build.txt
COPY pyproject.toml README.md LICENSE* ./
COPY experiments experiments
COPY quorate quorate
COPY schemas schemas
COPY infra infra
COPY workers workers
COPY orchestrator orchestrator
RUN /opt/build/bin/python -m hatchling build -t wheel -d /dist

FROM ${PYTHON_IMAGE}
# For `quorate gateway`.
RUN apt-get update && apt-get install --yes --no-install-recommends haproxy && rm -rf /var/lib/apt/lists/*
# torch needs a user name for the uid. Named volumes that are mounted over these folders get their owner.
RUN groupadd --gid 10001 quorate \
    && useradd --uid 10001 --gid 10001 --home-dir /app --shell /usr/sbin/nologin quorate \
    && install -d -o 10001 -g 10001 /app /app/runs /app/.quorate /cache /flower /blobs /keys /keys/pool /key-holder \
        /proposed /secrets/redis /secrets/s3 /secrets/flower /secrets/grafana
# The libraries are installed in this stage, because a copy from another would read and write gigabytes again.
WORKDIR /
RUN python -m venv --without-pip /opt/venv
# With the cache mount, downloads are not part of the layers, and a changed pin does not download gigabytes again.
RUN --mount=type=cache,target=/root/.cache/pip --mount=type=bind,source=requirements/base.txt,target=/base.txt \
    pip --python /opt/venv install --no-compile --no-deps --require-hashes -r base.txt
# TORCH_BUILD is auto, cpu, cuda or cuda12 (docs/compose.md). A build sees no GPU, so auto prefers the CPU build.
# TORCH_REQUIREMENTS overrides it: a requirements file in this folder, which may have its own --index-url. Hashes are
# checked if it has any.
ARG TORCH_BUILD=auto
ARG TORCH_REQUIREMENTS=
RUN --mount=type=cache,target=/root/.cache/pip --mount=type=bind,from=torch-pins,target=/requirements \
    if [ -n "$TORCH_REQUIREMENTS" ]; then pip --python /opt/venv install --no-compile --no-deps -r requirements/chosen.txt; \
    else PIP_COMPILE=false /opt/venv/bin/python requirements/install_torch.py "$TORCH_BUILD" pip --python /opt/venv; fi
RUN --mount=type=cache,target=/root/.cache/pip --mount=type=bind,from=extra-pins,target=/requirements \
    pip --python /opt/venv install --no-compile --no-deps -r requirements/extra.txt
# The image contains bytecode, because its root is read-only when it runs. The libraries' own tests need none. The exit
# status is ignored, because some packages contain templates that are not valid Python.
RUN python -m compileall -q -j 0 -x /tests/ /opt/venv/lib >/dev/null 2>&1 || true
ENV PATH=/opt/venv/bin:$PATH \
    PYTHONUNBUFFERED=1 \
    PYTHONDONTWRITEBYTECODE=1 \
    QUORATE_CACHE=/cache \
    HF_HOME=/cache/huggingface \
    TORCH_HOME=/cache/torch
# These come late, so that a change does not install the libraries again. Kubernetes has no `init: true`, so the chart
# starts commands with tini, which passes signals on and reaps orphans.
RUN apt-get update && apt-get install --yes --no-install-recommends tini && rm -rf /var/lib/apt/lists/*
RUN install -d -o 10001 -g 10001 /copies /site /invitation /weights
# GKE mounts NVIDIA's driver and its programs here, and leaves it to the image to look for them.
ENV LD_LIBRARY_PATH=/usr/local/nvidia/lib64 \
    PATH=$PATH:/usr/local/nvidia/bin
RUN --mount=type=bind,from=wheel,source=/dist,target=/dist \
    pip --python /opt/venv install --no-cache-dir --no-deps --no-index /dist/*.whl
USER 10001:10001
WORKDIR /app
CMD ["quorate", "--help"]
