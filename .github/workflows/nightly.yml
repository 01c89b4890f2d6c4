# Runs what takes too long for every change. Each target has a machine of its own.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  make:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 330
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: test-all, make: test-all }
          - { name: simulator, make: "sim-kinds RUNS=1000" }
          - { name: fuzz, make: "fuzz SECONDS=300 SEED=${{ github.run_number }}000000" }
          - { name: soak, make: "soak SEED=${{ github.run_number }}" }
          - { name: ecosystem, make: test-ecosystem }
    container:
      image: python:3.14-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0  # tests upgrade clusters of earlier releases
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: make ${{ matrix.make }}
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.name }}
          path: |
            build/
            fuzz-crashes/
          if-no-files-found: ignore
