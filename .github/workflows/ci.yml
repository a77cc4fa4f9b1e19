name: CI

on:
  pull_request:
  push:
    branches: [main]
    tags: ["v*"]
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:
    inputs:
      level:
        description: The level to run
        type: choice
        options: [gate, full, extended, release]

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}-${{ inputs.level }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    if: github.event_name == 'pull_request' || inputs.level == 'gate'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        shard: [1/3, 2/3, 3/3]
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/ci
        with:
          arguments: --gate --shard ${{ matrix.shard }}

  full:
    if: github.event_name == 'push' || inputs.level == 'full'
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        shard: [1/4, 2/4, 3/4, 4/4]
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/ci
        with:
          arguments: --full --shard ${{ matrix.shard }}

  extended:
    if: github.event_name == 'schedule' || github.ref_type == 'tag' || inputs.level == 'extended'
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        shard: [1/8, 2/8, 3/8, 4/8, 5/8, 6/8, 7/8, 8/8]
    steps:
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v2
      - uses: ./.github/actions/ci
        with:
          arguments: --extended --except fleet --shard ${{ matrix.shard }}

  # These simulations need 11 GB of memory. If the default runner has less, name a larger one in LARGE_RUNNER.
  fleet:
    if: github.event_name == 'schedule' || github.ref_type == 'tag' || inputs.level == 'extended'
    runs-on: ${{ vars.LARGE_RUNNER || 'ubuntu-24.04' }}
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/ci
        with:
          arguments: fleet

  release:
    if: github.ref_type == 'tag' || inputs.level == 'release'
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v2
      - uses: ./.github/actions/ci
        with:
          arguments: release
