# CONTRIBUTING.md describes the steps of a release.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yaml

  package:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    container: node:24-bookworm
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: npm run release
      - name: Check the tag, and take the notes from the changelog
        run: node_modules/.bin/node scripts/release-notes.ts "$GITHUB_REF_NAME" > release/notes.md
      - name: Check the Debian package, and install it as users do
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends lintian ./release/*.deb
          lintian --fail-on error ./release/*.deb
          blixard --version | grep --fixed-strings "${GITHUB_REF_NAME#v}"
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: release/

  publish:
    needs: [test, package]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: release
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file notes.md ./*.deb ./*.tgz ./*.cdx.json SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
