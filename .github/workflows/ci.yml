name: ci
on:
  push: {branches: [main]}
  pull_request:
permissions: {contents: read}

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix: {python: ["3.11", "3.13"]}
    env: {CI: "true"}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with: {python-version: "${{ matrix.python }}"}
      - run: sudo apt-get update && sudo apt-get install -y --no-install-recommends prometheus faketime
      - uses: mamba-org/setup-micromamba@v2  # puts micromamba on the PATH
        with: {init-shell: none}
      - run: make servers
      - run: make check
      - run: make test
      - run: make test-published
      - run: make test-stack
      - run: make test-faults

  compose:
    runs-on: ubuntu-latest
    timeout-minutes: 40
    env: {CI: "true"}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with: {python-version: "3.11"}
      - run: make test-compose
