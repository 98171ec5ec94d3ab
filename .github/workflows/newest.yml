# The other workflow pins the versions of its packages.
name: Newest torch and frameworks

on:
  schedule:
    - cron: "43 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  python:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v5
        with:
          go-version: "1.27"
      - uses: actions/setup-python@v5
      - name: Install the newest releases
        run: |
          pip install --no-cache-dir --upgrade torch numpy transformers accelerate datasets pytorch-lightning \
            pyarrow cloudpickle distributed rich mypy pytest bitsandbytes torchao peft trl flwr
          pip list
      # Without these modules, test_quantization_libraries.py would skip itself.
      - run: python -c "import bitsandbytes, torchao, peft"
      - run: make test-python CURRENT_PYTHON=python
      - name: Compare further seeds with DDP
        run: TRIBUTARY_LONG=1 python python/tests/run.py --only-long test_conformance
