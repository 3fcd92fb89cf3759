# The .deb and the .rpm; build.sh runs nfpm with it. See https://nfpm.goreleaser.com.
name: snipdb
arch: ${ARCH}
platform: linux
version: ${RELEASE}
section: database
priority: optional
maintainer: The snipdb authors
description: |
  A replicated database for text snippets and their embeddings
  Every node holds all the data and serves searches by keyword, by vector, or both.
  Writes go through Raft. snipctl is the client for the command line.
license: Apache-2.0 # build.sh adds the licenses of the components
contents:
  - src: ${STAGE}/usr
    dst: /usr
    type: tree
    expand: true
  - src: ${STAGE}/etc/snipdb/snipdb.yaml
    dst: /etc/snipdb/snipdb.yaml
    type: config|noreplace
    expand: true
  - src: ${STAGE}/usr/share/zsh/vendor-completions
    dst: /usr/share/zsh/site-functions
    type: tree
    expand: true
    packager: rpm # its zsh looks there
scripts:
  postinstall: deploy/package/postinstall.sh
  preremove: deploy/package/preremove.sh
  postremove: deploy/package/postremove.sh
overrides:
  deb:
    depends: [passwd]
    recommends: [ca-certificates, poppler-utils]
  rpm:
    depends: [/usr/sbin/useradd]
    recommends: [ca-certificates, poppler-utils]
