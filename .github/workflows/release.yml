# A tag vX.Y.Z publishes the files of `make release`, and pushes the image and the chart. The notes are the version's section of the changelog.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  ci: # of the tagged commit
    uses: ./.github/workflows/ci.yml
  release:
    needs: ci
    permissions:
      contents: write
      packages: write
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # Go derives the version from the tags
          persist-credentials: false
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: "1.27" # go.mod names only the oldest patch that works
          check-latest: true
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: "26"
      - name: Check the notes before anything is published
        run: |
          sed -n "/^## \[${GITHUB_REF_NAME#v}\]/,/^## \[/{//!p}" CHANGELOG.md >"$RUNNER_TEMP/notes.md"
          grep -q . "$RUNNER_TEMP/notes.md"
          echo "IMAGE=ghcr.io/${GITHUB_REPOSITORY,,}" >>"$GITHUB_ENV"
      - run: make release
      - run: sudo env "PATH=$PATH" make test-release
      - run: |
          version=${GITHUB_REF_NAME#v}
          docker load --input "dist/tidegate_${version}_image.tar"
          docker run --rm "$IMAGE:$version" version
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          skopeo copy --all "oci-archive:dist/tidegate_${version}_image.tar" "docker://$IMAGE:$version"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm push "dist/tidegate-$version.tgz" "oci://${IMAGE%/*}/charts"
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file "$RUNNER_TEMP/notes.md" dist/*
        env:
          GH_TOKEN: ${{ github.token }}
