# Tests, builds and publishes the version that a tag names (docs/architecture/releasing.md).
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  version:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag is the version
        run: |
          version="$(python3 -c 'import runpy; print(runpy.run_path("src/balsadb/version.py")["__version__"])')"
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::the tag is $GITHUB_REF_NAME, but src/balsadb/version.py says $version"
            exit 1
          fi

  test:
    needs: version
    uses: ./.github/workflows/ci.yml

  plain:
    needs: version
    runs-on: ubuntu-24.04
    strategy:
      matrix:
        include:
          - { package: balsadb, folder: . }
          - { package: balsadb-client, folder: client }
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build the sdist, and the wheel from it
        run: pipx run build --outdir dist ${{ matrix.folder }}
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.package }}.plain
          path: dist/
          if-no-files-found: error

  compiled:
    needs: version
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build a wheel for each Python, as pyproject.toml says
        run: pipx run --spec 'cibuildwheel>=3.0' cibuildwheel --platform linux --archs native --output-dir dist
      - uses: actions/upload-artifact@v6
        with:
          name: balsadb.${{ matrix.runner }}
          path: dist/
          if-no-files-found: error

  image:
    needs: version
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, arch: amd64 }
          - { runner: ubuntu-24.04-arm, arch: arm64 }
    runs-on: ${{ matrix.runner }}
    env:
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build the image and start it once
        run: |
          docker build --build-arg BALSADB_NATIVE=pgo --tag "balsadb:$ARCH" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
          docker run --rm "balsadb:$ARCH" --version | grep compiled
          docker save --output "$ARCH.tar" "balsadb:$ARCH"
      - uses: actions/upload-artifact@v6
        with:
          name: image.${{ matrix.arch }}
          path: ${{ matrix.arch }}.tar
          if-no-files-found: error

  # The jobs that may publish run no code of the repository.
  publish-packages:
    needs: [test, plain, compiled, image]
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      matrix:
        package: [balsadb, balsadb-client]
    environment: ${{ matrix.package }}
    permissions:
      id-token: write  # trusted publishing
    steps:
      - uses: actions/download-artifact@v7
        with:
          pattern: ${{ matrix.package }}.*
          merge-multiple: true
          path: dist
      - uses: pypa/gh-action-pypi-publish@release/v1

  publish-image:
    needs: [test, plain, compiled, image]
    runs-on: ubuntu-24.04
    permissions:
      packages: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          pattern: image.*
          merge-multiple: true
      - name: Push one name for both architectures
        env:
          TOKEN: ${{ github.token }}
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/balsadb:${GITHUB_REF_NAME#v}"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          for arch in amd64 arm64; do
            docker load --input "$arch.tar"
            docker tag "balsadb:$arch" "$image-$arch"
            docker push "$image-$arch"
          done
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
