// Settings of a service, each with the proxy variables that systemd gives its process. install-systemd.release.spec.ts confirms them.

export const environmentFile = '/etc/default/proxy'

interface ProxyUnit {
  readonly title: string
  /** Lines of the section `[Service]`. */
  readonly unit?: string
  readonly file?: string
  readonly expected: Readonly<Record<string, string>>
}

export const proxyUnits: readonly ProxyUnit[] = [
  {
    title: 'a # in a value of an environment file',
    file: 'HTTPS_PROXY=http://me:a#b@proxy:1 \n# HTTP_PROXY=http://comment\n; NO_PROXY=comment\n',
    expected: { HTTPS_PROXY: 'http://me:a#b@proxy:1' },
  },
  {
    title: 'continued lines in an environment file',
    file: 'NO_PROXY=.a.test,\\\n.b.test\nHTTPS_PROXY="http://pro\\\nxy:1"\n',
    expected: { HTTPS_PROXY: 'http://proxy:1', NO_PROXY: '.a.test,.b.test' },
  },
  {
    title: 'quotes and escapes in an environment file',
    file: String.raw`HTTPS_PROXY="http://me:a\$b\nc@proxy:1"
 HTTP_PROXY = http://me:a\$'b@proxy:2
OTHER='a
NO_PROXY=inside'
NO_PROXY='.a.test\,'".b.test"`,
    expected: {
      HTTPS_PROXY: String.raw`http://me:a$b\nc@proxy:1`,
      HTTP_PROXY: "http://me:a$'b@proxy:2",
      NO_PROXY: String.raw`.a.test\,.b.test`,
    },
  },
  {
    title: "a shell's export, and the line ends of Windows",
    file: 'export HTTP_PROXY=http://ignored\r\nHTTPS_PROXY=http://proxy:1\r\n',
    expected: { HTTPS_PROXY: 'http://proxy:1' },
  },
  {
    title: 'comments within and before a continued line of a unit',
    unit: '# A note \\\nEnvironment=HTTPS_PROXY=http://me:a#b@proxy:1 \\\n# HTTP_PROXY=http://comment \\\n  NO_PROXY=.a.test',
    expected: { HTTPS_PROXY: 'http://me:a#b@proxy:1', NO_PROXY: '.a.test' },
  },
  {
    title: 'a continued line of a unit from Windows',
    unit: 'Environment="NO_PROXY=.a.test,\\\r\n.b.test"\r',
    expected: { NO_PROXY: '.a.test, .b.test' },
  },
  {
    title: 'escapes in a unit',
    unit: String.raw`Environment="HTTPS_PROXY=http://me:a\"\\b\x21@proxy:1" HTTP_PROXY=http://me:a\'b\041@proxy:2`,
    expected: { HTTPS_PROXY: String.raw`http://me:a"\b!@proxy:1`, HTTP_PROXY: "http://me:a'b!@proxy:2" },
  },
  {
    title: 'an encoded # in a unit, whose % must be doubled',
    unit: 'Environment=HTTPS_PROXY=http://me:a%%23b@proxy:1 HTTP_PROXY=http://me:a%23b@proxy:2',
    expected: { HTTPS_PROXY: 'http://me:a%23b@proxy:1' },
  },
]

export const unitText = ({ unit = '' }: ProxyUnit) =>
  `[Service]\nEnvironmentFile=${environmentFile}\n${unit}\n`
