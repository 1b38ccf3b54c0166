version: 2
updates:
  - package-ecosystem: npm
    directory: /
    schedule:
      interval: weekly
    ignore:
      # @libp2p/tls needs version 2. With another major version, each node would load two copies of the library.
      - dependency-name: "@peculiar/x509"
        update-types: ["version-update:semver-major"]
    groups:
      # These packages share their interfaces, so they must be updated together.
      libp2p:
        patterns: ["*libp2p*", "*multiformats*"]
      development:
        dependency-type: development

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: weekly
    groups:
      actions:
        patterns: ["*"]
