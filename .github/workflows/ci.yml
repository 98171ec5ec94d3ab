name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
    - cron: "17 5 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # The nightly run, and a run that is started by hand, take the stages of make test-long. Saturday's second run takes
  # those of make test-soak.
  stages:
    runs-on: ubuntu-24.04
    outputs:
      list: ${{ steps.list.outputs.list }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        env:
          LIST: ${{ github.event.schedule == '17 5 * * 6' && '--list-soak' || (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '--list-long' || '--list' }}
        run: echo "list=$(.ci/run "$LIST" | jq -Rc 'split(" ")')" >> "$GITHUB_OUTPUT"

  check:
    needs: stages
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ startsWith(matrix.stage, 'soak-') && 360 || 45 }}
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.stages.outputs.list) }}
    # .ci/run installs Debian's packages as root. The pages need namespaces, and compose needs a container engine.
    container:
      image: golang:1.27-bookworm
      options: --privileged --volume /var/lib/docker
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # Some tests and .ci/lint-python compare with released commits.
      - run: git config --global --add safe.directory '*' && apt-get update && apt-get install -y bzip2
      # Each stage compiles other tests, so it prefers its own cache, and otherwise starts from that of any stage.
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/go-build
            /go/pkg/mod
          key: go-${{ hashFiles('go.sum') }}-${{ matrix.stage }}-${{ github.sha }}
          restore-keys: |
            go-${{ hashFiles('go.sum') }}-${{ matrix.stage }}-
            go-${{ hashFiles('go.sum') }}-
      # The image has no current Python. The stage long-e2e-storage also takes rclone from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          environment-name: ci
          create-args: python=3.15
      - run: .ci/run --strict ${{ matrix.stage }}
        shell: bash -el {0}

  release:
    if: startsWith(github.ref, 'refs/tags/v')
    needs: check
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version: "1.27" # Its latest patch has the security fixes; go.mod names only the oldest that works.
          check-latest: true
      - uses: actions/setup-python@v5
      - name: The tag names the package's version
        run: grep -x "__version__ = \"${GITHUB_REF_NAME#v}\"" python/tributary/__init__.py
      - name: Wheels and source archive
        run: |
          for system in linux_amd64 linux_arm64 darwin_amd64 darwin_arm64; do make wheel SYSTEM=$system; done
          make sdist
      - name: Image
        run: make image && docker save tributary | gzip > "dist/tributary-${GITHUB_REF_NAME#v}-image.tar.gz"
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ github.ref_name }}
          path: dist/
