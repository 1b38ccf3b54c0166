// A kuberc can set a default for any option of any kubectl command, such as a prompt before each deletion, a dry run or timestamps
// in logs. Those defaults are meant for a terminal, and would change the effect or the output of the plugin's commands.
// The plugin therefore runs kubectl with the user's kuberc disabled. A kuberc can also hold settings that must still apply, such as an
// allowlist of credential plugins. In that case, the plugin passes kubectl a temporary copy without the defaults and aliases.

import { mkdtempDisposable, readFile, writeFile } from 'node:fs/promises'
import { homedir, tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseAllDocuments } from 'yaml'

/** Version v1alpha1 calls the defaults `overrides`. */
const conveniences = ['aliases', 'defaults', 'overrides']
const flag = '--kuberc='

/** A kuberc without its defaults and aliases. It is empty if no setting remains, and undefined if the text is invalid. */
export function remainingSettings(text: string): string | undefined {
  const parsed = parseAllDocuments(text, { uniqueKeys: false, merge: true })
  if (parsed.some(({ errors }) => errors.length > 0)) return undefined
  const documents = parsed.map((document) =>
    Object.entries(document.toJS() ?? {}).filter(([key]) => !conveniences.includes(key)),
  )
  if (documents.flat().every(([key]) => key === 'apiVersion' || key === 'kind')) return ''
  return documents.map((entries) => `---\n${JSON.stringify(Object.fromEntries(entries))}\n`).join('')
}

/** Kubectl's global options and further environment variables. They are valid until disposal. */
export interface KubectlSetup extends AsyncDisposable {
  readonly options: readonly string[]
  readonly env: Readonly<Record<string, string>>
}

/**
 * Prepares one run of kubectl without the defaults of the user's kuberc. A missing or invalid file is left to kubectl.
 * @param options kubectl's global options, each in the form `--name=value`
 */
export async function ignoreKubercDefaults(
  options: readonly string[],
  { KUBERC } = process.env,
): Promise<KubectlSetup> {
  await using stack = new AsyncDisposableStack()
  const given = options.find((option) => option.startsWith(flag))?.slice(flag.length)
  const file = given || KUBERC || join(homedir(), '.kube', 'kuberc')
  const text = KUBERC === 'off' ? undefined : await readFile(file, 'utf8').then(remainingSettings, () => {})
  if (text === undefined) return Object.assign(stack.move(), { options, env: {} })
  const others = options.filter((option) => !option.startsWith(flag))
  if (text === '') return Object.assign(stack.move(), { options: others, env: { KUBERC: 'off' } })
  const copy = join(stack.use(await mkdtempDisposable(join(tmpdir(), 'starling-kuberc-'))).path, 'kuberc')
  await writeFile(copy, text)
  // The option would fail with an old kubectl. Each version that has further settings also reads the variable.
  return Object.assign(stack.move(), { options: others, env: { KUBERC: copy } })
}
