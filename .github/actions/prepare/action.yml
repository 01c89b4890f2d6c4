name: prepare
description: Prepares a Debian container with a checkout for the tests

runs:
  using: composite
  steps:
    - name: Let git read a checkout of another user
      run: git config --system --add safe.directory '*'
      shell: bash
    - uses: actions/setup-go@v6
      with:
        go-version: stable
        cache: false
    - name: Install actionlint, which Debian does not have
      run: GOBIN=/usr/local/bin go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
      shell: bash
    - uses: azure/setup-helm@v5
      with:
        version: v4.2.0
    - run: .ci/install
      shell: bash
