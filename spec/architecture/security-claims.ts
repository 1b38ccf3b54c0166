/** The pages that make claims about security. */
export const securityPages: readonly string[] = [
  'docs/guides/private-images.md',
  'docs/advanced/compromised-nodes.md',
  'docs/guides/proxy.md',
  'docs/reference/threat-model.md',
  'docs/reference/security-review.md',
]

/** The specs that enforce each claim of those pages, by section. Each is named by its path in spec/, without suffixes. */
export const securityClaims: Readonly<Record<string, Readonly<Record<string, readonly string[]>>>> = {
  'private-images': {
    'The registry authorizes each pull, and layers come from peers': ['integration/private-images'],
    'Each mode follows its rules in any history': [
      'mirror/access/histories',
      'integration/private-credentials',
    ],
    'A pull that fails without Starling succeeds only for a public or imported image': [
      'mirror/access/contract',
      'integration/pull-contract',
    ],
    'Each grant ends with its basis': [
      'mirror/access/bases',
      'mirror/access/contract',
      'integration/pull-contract',
    ],
    'An image is private without evidence that it is public': [
      'integration/private-detection',
      'mirror/access/open-images',
      'adapters/upstream/registry-client',
      'adapters/upstream/classify',
    ],
    'Held images are classified in the background': ['mirror/access/held-images'],
    'A kept copy changes no access': ['mirror/access/outage-contract', 'integration/keep'],
    'Private content is served only under its own name': [
      'mirror/routing/private-images',
      'mirror/routing/registry-of-digest',
    ],
  },
  'registries-without-endpoints': {
    'Blocking a registry opens no image that it has refused': [
      'mirror/access/bases',
      'integration/pull-contract',
    ],
  },
  'shared-layers': {
    'A public image gets no private layer': ['mirror/access/common-layers'],
    'A private layer goes only to private images of its owner': [
      'mirror/access/common-layers',
      'mirror/access/histories',
      'integration/private-credentials',
    ],
  },
  'imports-and-builds': {
    "A push ends a build's grant on every node": [
      'mirror/access/grants',
      'mirror/access/histories',
      'integration/docker',
    ],
  },
  'confirm-that-an-image-is-protected': {
    'Check reports exposed images and open endpoints': ['tools/check/private-check'],
    'Status and the metric report each misconfiguration': [
      'integration/private-detection',
      'node/status/private-problems',
    ],
  },
  'what-the-registry-sees': {
    'Each pull of a private image reaches the registry': ['integration/private-images'],
  },
  'other-modes': {
    'Each mode follows its rules': ['mirror/access/histories', 'mirror/access/public-settings'],
  },
  'the-test-for-credentials': {
    'A pull without credentials gets no private image, and no secret is logged': [
      'mirror/access/users',
      'mirror/admission/credential-tests',
      'wiring/namespaces',
    ],
  },
  'proofs-of-an-outage': {
    'Only a proof of an outage counts': ['mirror/access/silent-registries', 'adapters/upstream/classify'],
  },
  'withdrawn-images': {
    "A refusal counts unless it is a web page, and a block only in a registry's format": [
      'adapters/upstream/refusals',
    ],
    "A registry's explicit refusal or block applies on every node, until its next success": [
      'mirror/access/daily-checks',
      'mirror/access/withdrawals',
      'integration/withdrawn-images',
    ],
  },
  'images-that-the-registry-lacks': {
    'They are reported with a fix that works': ['integration/private-credentials'],
  },
  'registry-outages': {
    'only namespaces with a record get a private image': [
      'mirror/access/namespaces',
      'integration/kubernetes-outage',
    ],
    'Every pod that names the image needs a record': ['mirror/access/namespaces'],
    'A host without a kubelet is no exception': [
      'mirror/access/outage-audiences',
      'integration/private-guards',
    ],
    'Only a proof of an outage counts, and no text of a tenant': [
      'mirror/access/rules/pull-errors',
      'mirror/access/silent-registries',
      'mirror/access/declared-outages',
      'integration/kubernetes-outage-faults',
    ],
    'Each image shows whether it needs its registry': ['integration/private-detection'],
    'Private images are served only by choice, and only while the registry is down': [
      'mirror/access/public-settings',
      'adapters/upstream/classify',
    ],
  },
  'proxy-and-company-ca': {
    'Requests trust the same certificates as containerd': ['adapters/upstream/certificates'],
    "Requests follow containerd's proxy rules": ['adapters/upstream/proxy-for'],
  },
  'excluding-images': {
    'Patterns are matched in linear time': ['base/config/reference-pattern'],
    'Excluded content is not shared': ['integration/registries-tags', 'mirror/tags/excluded-pulls'],
  },
  'installation-methods': {
    'Join tokens': ['cluster/supervisor/joining', 'integration/revocation'],
    'Static certificates': ['integration/gates', 'images/spread/order'],
    'The chart': ['packaging/chart', 'integration/kubernetes'],
    'Only kubelets are accepted, under their own names': [
      'integration/kubelet-certificates',
      'cluster/trust/kubelet-names',
    ],
  },
  pods: { 'The list is complete': ['packaging/security-review'] },
  privileges: { 'The list is complete, and each setting removes its entry': ['packaging/security-review'] },
  'host-paths': { 'The list is complete, and each setting removes its entry': ['packaging/security-review'] },
  'kubernetes-permissions': {
    'The list is complete, and each setting removes its entry': ['packaging/security-review'],
  },
  'your-own-account': { 'The installer checks these permissions': ['packaging/security-review'] },
  'outgoing-connections': { "Only containerd's hosts are contacted": ['integration/registry-hosts'] },
  ports: {
    'The list is complete, and each setting removes its entry': ['packaging/security-review'],
    'Gossip and the registry API reveal nothing': ['integration/gates'],
    'The health port reveals only readiness and metrics': ['node/ops/probe-server'],
    'The plain mirror serves no private image': ['mirror/routing/private-images'],
  },
  'unauthenticated-clients': {
    'The join API reveals only the CA certificates': ['cluster/supervisor/endpoint'],
    'Floods lock no member out': [
      'integration/flood',
      'integration/strangers',
      'cluster/supervisor/slow-clients',
    ],
  },
  'what-stolen-credentials-allow': {
    'The PSK': ['integration/gates'],
    'A node token': ['cluster/supervisor/joining'],
    "A node's keys": ['integration/gates', 'cluster/supervisor/endpoint'],
    'The CA keys and the PSK': ['images/spread/order', 'images/spread/service'],
    'A server token': ['cluster/supervisor/revoked', 'integration/ways-back'],
    'A backup': ['cluster/trust/join-token'],
  },
  'malicious-members': {
    'Containerd stores no corrupt content': ['integration/lying-containerd'],
    'Quarantine needs verified evidence': ['mirror/registry/integrity/dispute'],
    'A failed transfer resumes': ['integration/transfer-faults'],
    "A peer's responses never reach containerd, and peers get no credentials": ['integration/peer-responses'],
  },
  'malicious-registries': {
    'A registry leads only to public addresses and its own class': [
      'adapters/upstream/destination-policy',
      'adapters/upstream/diversions',
    ],
  },
  'tags-and-digests': {
    'Manifests with external URLs are refused': ['integration/peer-responses'],
  },
  imports: {
    "A peer's tag does not override an entry": ['integration/cluster-import'],
    'Only the chosen node supplies entries': ['tools/guards/plugin-steps'],
  },
  repairs: {
    'A carrier grants nothing, and only its own node gets it': [
      'images/repair/carriers',
      'integration/repair',
    ],
  },
  'boot-entry': {
    'A boot key works on no other port, and lists nothing': ['wiring/boot'],
    'The pods mount neither the key of the CA nor those of the clients': ['packaging/chart-boot'],
  },
  'boot-keys': {
    'The registry authorizes each pull of a private image': [
      'integration/boot-entry',
      'mirror/access/http-main-rules',
    ],
    'A public-only key reads no private content': [
      'mirror/access/http-main-rules',
      'mirror/access/http-further-rules',
    ],
    'A revoked key is refused': ['wiring/boot', 'cluster/trust/boot-keys'],
    'Peers keep half of the upload slots': ['mirror/registry/boot/boot-gate'],
  },
  'the-serving-node': {
    'It sends only content, an error or a redirect to the registry': [
      'wiring/boot',
      'mirror/access/http-main-rules',
    ],
  },
  'with-join-tokens': {
    'A revoked node cannot return': ['integration/revocation', 'integration/ways-back'],
  },
  'with-the-helm-chart': {
    'The keys can be rotated': ['integration/kubernetes'],
  },
  'keys-and-credentials': {
    'Containerd sends no pull secret to Starling': ['integration/private-images'],
    'The key in hosts.toml works only on its own node': ['mirror/registry/http/loopback-certificate'],
    'Secrets appear in no output': ['node/secrets', 'integration/join'],
    'Revocation and expiry apply to open connections': [
      'mirror/registry/http/tls',
      'node/ops/tls-listener',
      'cluster/supervisor/revoked',
    ],
    'A token is sent only to its own CA': ['cluster/supervisor/joining'],
    "Certificates name only the node's own identity": ['cluster/trust/signing-request'],
    'Clocks may differ by five minutes': ['cluster/network/gates'],
  },
}

/** These sections contain only an overview or manual steps. */
export const sectionsWithoutClaims: readonly string[] = [
  'trust-a-ca',
  'set-the-proxy',
  'images-that-are-already-on-a-node',
  'threat-model',
  'security-review',
  'compromised-nodes',
  'with-static-certificates',
  'afterwards',
]
