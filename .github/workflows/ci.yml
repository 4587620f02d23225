name: ci
on:
  push: {branches: [main]}
  pull_request:
  schedule: [{cron: "17 2 * * *"}]
  workflow_dispatch:
permissions: {contents: read}

jobs:
  make:
    if: github.event_name != 'schedule'
    name: ${{ matrix.target }}
    runs-on: ubuntu-latest
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        target: [check, test, test-slow, test-published, test-lowest, test-stack, test-faults, test-compose, test-charts]
    env: {CI: "true", TORCH_BUILD: cuda}  # the build whose hashes are pinned
    steps:
      - uses: actions/checkout@v7
        with: {fetch-depth: 0}  # the tests of upgrades run earlier commits
      - uses: actions/setup-python@v7
        with: {python-version-file: .python-version}
      - run: sudo apt-get update && sudo apt-get install -y --no-install-recommends prometheus faketime haproxy
      - uses: mamba-org/setup-micromamba@v3  # puts micromamba on the PATH
        with: {init-shell: none}
      - run: make servers
      - run: make ${{ matrix.target }}
      - uses: actions/upload-artifact@v7  # the time of each test
        if: always()
        with: {name: "${{ matrix.target }}", path: test-results, if-no-files-found: ignore}

  readme:  # the README's two commands, with nothing installed for them
    if: github.event_name != 'schedule'
    name: make demo, make test (${{ matrix.os }})
    runs-on: ${{ matrix.os }}
    timeout-minutes: 40
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest]
    env: {CI: "", TORCH_BUILD: cuda}  # as for a user, a test is skipped if its server is missing
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with: {python-version-file: .python-version}
      - run: make demo
      - run: make test

  exhaustive:  # all points of the sweeps, and new random examples
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 60
    env: {CI: "true", TORCH_BUILD: cuda}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with: {python-version-file: .python-version}
      - run: make test-exhaustive

  newest:  # what `pip install .` gets today
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 40
    env: {CI: "true"}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with: {python-version-file: .python-version}
      - run: sudo apt-get update && sudo apt-get install -y --no-install-recommends prometheus faketime haproxy redis-server
      - run: make test-newest

  kubernetes:  # both charts on a cluster of one node; the runner has kind, kubectl and helm
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 90
    env: {CI: "true", TORCH_BUILD: cpu}  # the disk has no room for three copies of the CUDA build
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with: {python-version-file: .python-version}
      - run: docker compose build
      - run: kind create cluster --kubeconfig "$RUNNER_TEMP/kubeconfig" --wait 5m
      - run: kind load docker-image quorate:local
      - run: make test-kubernetes TEST_KUBECONFIG="$RUNNER_TEMP/kubeconfig"

  cpu-build:  # what a user without a GPU gets; only this job and `kubernetes` ask PyTorch's own index
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 40
    env: {CI: "true", TORCH_BUILD: cpu}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with: {python-version-file: .python-version}
      - run: sudo apt-get update && sudo apt-get install -y --no-install-recommends prometheus faketime haproxy
      - run: make demo test
