# Builds and signs the release of a version tag, and leaves it as a draft for a maintainer to publish.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  # Runs every dependency's build script, so it gets no secrets and can't write to the repository.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    env:
      CARGO_INCREMENTAL: "0"
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - name: Check that the tag names the version in Cargo.toml
        run: |
          package=$(cargo pkgid meridian)
          test "$GITHUB_REF_NAME" = "v${package##*@}"
      - run: cargo make-release
      - name: Package the same binaries again, and test them
        run: cargo verify --only release-packages --only arm64-packages
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: unsigned
          path: target/release-*/*
          if-no-files-found: error

  # Has the key, so it builds nothing and runs nothing that the build has produced.
  sign:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: release  # holds the two cosign secrets
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: sigstore/cosign-installer@faadad0cce49287aee09b3a48701e75088a2c6ad # v4.0.0
        with:
          cosign-release: v3.0.4
      # Outside the checkout, where a file from the build could replace the script.
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          name: unsigned
          path: ${{ runner.temp }}/built
      - run: packaging/sign-release.sh env://COSIGN_PRIVATE_KEY "$RUNNER_TEMP/built/release-${GITHUB_REF_NAME#v}"
        env:
          COSIGN_PRIVATE_KEY: ${{ secrets.COSIGN_PRIVATE_KEY }}
          COSIGN_PASSWORD: ${{ secrets.COSIGN_PASSWORD }}
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: release
          path: ${{ runner.temp }}/built/release-*/*
          if-no-files-found: error

  draft:
    needs: sign
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          name: release
      # If an upload fails, gh leaves the draft behind. The draft gets its real title only afterwards.
      - name: Create the draft
        run: |
          if gh release view "$GITHUB_REF_NAME" >/dev/null 2>&1; then
            echo "$GITHUB_REF_NAME already has a release. If it's an incomplete draft, delete it and rerun this job."
            exit 1
          fi
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "INCOMPLETE, do not publish" \
            --notes "CHANGELOG.md lists the changes. Read it before you upgrade." release-*/*
          gh release edit "$GITHUB_REF_NAME" --draft --tag "$GITHUB_REF_NAME" --title "Meridian ${GITHUB_REF_NAME#v}"
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
