import type { Command } from 'commander'
import type { RevokedNode } from '../../../cluster/supervisor/rotation-admin.ts'
import type { NodeRow } from '../../../cluster/supervisor/token-admin.ts'
import { type CliContext, examples } from '../context.ts'
import { addNodeOptions, findNode, type NodeOptions } from '../find-node.ts'
import { formatTable, type OutputFormat, outputOption, print, printable } from '../output.ts'
import { revocationSteps } from '../revocation-steps.ts'
import { followRotation } from './rotation.ts'

interface RevokeOptions extends NodeOptions {
  readonly reason: string
  readonly rotatePsk?: boolean
  readonly rotateCa?: boolean
  readonly deleteTokens?: boolean
}

/** `starling node list|revoke|forget` */
export function addNodeCommands(program: Command, context: CliContext): void {
  const node = program
    .command('node')
    .helpCommand(false)
    .description('Manage the nodes that joined through a server. Run these commands on a server.')
    .addHelpText('after', examples(['starling node list', 'List joined nodes']))

  addNodeOptions(node.command('list'))
    .summary('List joined nodes')
    .description(
      'List joined nodes, when each last acknowledged the cluster settings, and whether it is revoked.',
    )
    .addOption(outputOption())
    .addHelpText('after', examples(['starling node list', 'List joined nodes']))
    .action(async (options: NodeOptions & { output: OutputFormat }) => {
      const rows = await (await findNode(options)).admin<NodeRow[]>('node-list')
      print(context, options.output, rows, (all) =>
        formatTable(
          ['name', 'role', 'peer id', 'p2p', 'acknowledged', 'revoked'],
          all.map((row) => [
            row.name,
            row.role,
            row.peerId,
            row.p2p.join(' '),
            row.heardAt ?? '-',
            row.revokedAt ?? '-',
          ]),
        ),
      )
    })

  addNodeOptions(node.command('revoke'))
    .summary('Permanently revoke the access of a node')
    .description(
      'Permanently revoke a node\'s certificates and identity across the cluster, and print the remaining steps.\n\nThe node name stays blocked until you run "starling node forget".',
    )
    .argument('<node>', 'node name, as shown by "starling node list"')
    .option('--reason <text>', 'reason to record in the audit log', '')
    .option('--delete-tokens', 'delete the join tokens that the node may know (all tokens for a server)')
    .option('--rotate-ca', 'also rotate both CAs, whose keys a revoked server holds')
    .option('--rotate-psk', 'also rotate the pre-shared key, which every node holds')
    .addHelpText(
      'after',
      examples(
        ['starling node revoke node-7 --delete-tokens --rotate-psk', 'Revoke a stolen node'],
        ['starling node revoke node-7 --reason decommissioned', 'Revoke a node whose disk was destroyed'],
        [
          'starling node revoke server-2 --delete-tokens --rotate-ca --rotate-psk',
          'Revoke a server, from another server',
        ],
      ),
    )
    .action(async (name: string, options: RevokeOptions) => {
      const server = await findNode(options)
      const revoked = await server.admin<RevokedNode>('node-revoke', { name, reason: options.reason })
      context.write(`${name}: revoked\n`)
      const { rotatePsk: psk = false, rotateCa: ca = false, deleteTokens: tokens = false } = options
      if (tokens) for (const { id } of revoked.tokens ?? []) await server.admin('token-delete', { id })
      for (const line of revocationSteps(revoked, { tokens, ca, psk })) context.note(printable(line))
      // Rotate the CAs first: a holder of the old CA keys could read the new pre-shared key.
      if (ca) await followRotation(server, context, 'rotate-ca')
      if (psk) await followRotation(server, context, 'rotate-psk')
    })

  addNodeOptions(node.command('forget'))
    .summary('Release a node name for reuse')
    .description(
      'Release a node name so that a new or reinstalled host can join with it.\n\nRevoked identities stay revoked, and a node that was not revoked keeps working. A server loses its server role, so stop it first.',
    )
    .argument('<node>', 'node name, as shown by "starling node list"')
    .addHelpText('after', examples(['starling node forget node-7', 'Let node-7 rejoin after a reinstall']))
    .action(async (name: string, options: NodeOptions) => {
      await (await findNode(options)).admin('node-forget', { name })
      context.write(`${name}: name released; another host can now join with it\n`)
    })
}
