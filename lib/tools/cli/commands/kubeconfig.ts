import type { Command } from 'commander'
import { StarlingError } from '../../../base/core/errors.ts'
import { type CliContext, defaultConfigFile, examples } from '../context.ts'

interface Options {
  readonly config: string
  readonly server: string
  readonly file: string
}

function parseServer(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : undefined
  if (url?.protocol === 'https:' && url.pathname === '/' && url.search === '' && url.username === '') {
    return url.origin
  }
  throw new StarlingError('USAGE', `--server ${JSON.stringify(text)} is not a valid server URL`, {
    hint: 'for example --server https://node-1:9345',
  })
}

/** `starling kubeconfig` */
export function addKubeconfigCommand(program: Command, context: CliContext): void {
  program
    .command('kubeconfig')
    .description(
      "Write a kubeconfig that lets kubectl read a server's metrics with this node's client certificate. The file contains a private key and has mode 0600.",
    )
    .option('--config <file>', 'node configuration file', defaultConfigFile)
    .requiredOption('--server <url>', "server URL; the host must match the server's certificate", parseServer)
    .option('--file <file>', 'file to write', 'starling.kubeconfig')
    .addHelpText(
      'after',
      examples(
        ['starling kubeconfig --server https://server-1:9345', 'Write starling.kubeconfig'],
        ['KUBECONFIG=starling.kubeconfig kubectl get --raw /metrics', "Read the server's metrics"],
      ),
    )
    .action(async ({ config, server, file }: Options) => {
      const { readConfig } = await import('../../../base/config/config-files.ts')
      const { loadCredentials } = await import('../../../cluster/trust/files.ts')
      const { renderKubeconfig } = await import('../../../cluster/trust/kubeconfig.ts')
      const { replaceFile } = await import('../../../base/system/replace-file.ts')
      const { trust, node } = await readConfig(config)
      const credentials = await loadCredentials(trust, node.name, Date.now())
      await replaceFile(file, renderKubeconfig(server, credentials))
      context.write(`${file}: written; use it with kubectl to read ${server}/metrics\n`)
    })
}
