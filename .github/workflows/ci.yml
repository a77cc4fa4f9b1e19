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
        options: [gate, full, extended]

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}-${{ inputs.level }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    if: github.event_name == 'pull_request' || inputs.level == 'gate'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/ci

  full:
    if: github.event_name == 'push' || inputs.level == 'full'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        stages: [static quick, deterministic, processes, end-to-end]
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/ci
        with:
          arguments: --full ${{ matrix.stages }}

  extended:
    if: github.event_name == 'schedule' || github.ref_type == 'tag' || inputs.level == 'extended'
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        stages: [extended, sweeps]
    steps:
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v2
      - uses: ./.github/actions/ci
        with:
          arguments: --extended ${{ matrix.stages }}
