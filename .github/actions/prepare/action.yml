name: prepare
description: Prepares a Debian container with a checkout for the tests

runs:
  using: composite
  steps:
    - name: Let git read a checkout of another user
      run: git config --system --add safe.directory '*'
      shell: bash
    - name: Install micromamba, with which .ci/install gets the programs that Debian does not have
      uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
    - run: .ci/install
      shell: bash
