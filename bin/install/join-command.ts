/** `flotilla join`. */

import type { Command } from 'commander'
import { isBootstrapUrl } from '../../lib/domain/join/bootstrap-url.ts'
import { CONFIG_DIR, DATA_DIR } from '../../lib/os/installation.ts'
import { hideInProcessList } from '../../lib/os/process-list.ts'
import { DEFAULT_LEASE_DURATION_MS } from '../../lib/time/timeouts.ts'
import { type CommandContext, runLocalCommand, withExamples } from '../cli/client/session.ts'
import type { Io } from '../cli/terminal/io.ts'
import { configDirOption } from '../cli/terminal/options.ts'
import { isLeaseGiven, LEASE_SETTING, type LeaseDurationFlag, leaseDurationOption } from '../daemons/flags.ts'
import { parseAdvertiseHost } from '../daemons/server-flags.ts'
import { joinWithBootstrapUrl } from './bootstrap/commands.ts'
import { type Labels, labelOption } from './labels.ts'

export function addJoinCommand(program: Command, io: Io): void {
  const command = program
    .command('join')
    .description('join this host to a fleet with the command from "flotilla token create"')
    .argument(
      '[server]',
      'server address, such as https://10.0.0.1:6443, or a URL from "token create --url" or "--bootstrap"; - reads it from standard input',
    )
    .option('--token <token>', 'join token (ID.SECRET)')
    .option('--ca-hash <hash>', "sha256:… hash of the fleet's CA, used to verify the server")
    .option('--server', 'join as a server; requires a token created with --server')
    .option('--name <name>', "the machine's name (default: the host name)")
    .option(
      '--address <ip>',
      'for a machine: address at which the others reach it (default: that on the route to them)',
    )
    .addOption(labelOption())
    .option(
      '--advertise-host <host>',
      'for a server: host at which the others reach it (default: its address on the route to them)',
      parseAdvertiseHost,
    )
    .addOption(configDirOption())
    .addOption(
      leaseDurationOption(
        'machine lease for this command and the service it starts; timeouts scale with it (2s to 5m)',
      ).default(DEFAULT_LEASE_DURATION_MS, "the fleet's"),
    )
    .option('--no-start', 'only fetch credentials (by default, root on a systemd host also starts the service)')
    .allowExcessArguments()
    .action((server, options, { args }) =>
      runLocalCommand(io, async (session) => {
        const url = server === '-' ? (await (await import('node:stream/consumers')).text(io.stdin)).trim() : server
        const hasOwnLease = isLeaseGiven(command)
        await joinFleet([url, ...args.slice(1)], { ...options, hasOwnLease }, session)
      }),
    )
  withExamples(command, [
    'flotilla join https://10.0.0.1:6443 --token abcdef.0123456789abcdef --ca-hash sha256:…',
    "flotilla join 'https://10.0.0.1:6443/#machine:abcdef.0123456789abcdef:sha256:…'",
    'flotilla join https://10.0.0.1:6443 --token … --ca-hash … --name web-1',
    'flotilla join https://10.0.0.1:6443 --token … --ca-hash … --server',
    "flotilla join 'flotilla://peers/10.0.0.1,10.0.0.2,10.0.0.3#bootstrap:3:…'",
  ])
}

interface JoinFlags extends LeaseDurationFlag {
  readonly token?: string
  readonly caHash?: string
  readonly server?: true
  readonly name?: string
  readonly address?: string
  readonly label?: Labels
  readonly advertiseHost?: string
  readonly configDir: string
  readonly start: boolean
  readonly hasOwnLease: boolean
}

async function joinFleet(
  [server, extraArgument]: readonly (string | undefined)[],
  flags: JoinFlags,
  session: CommandContext,
): Promise<void> {
  const { token, caHash, server: asServer, name, advertiseHost, configDir, start, leaseDuration } = flags
  const { address, label: labels, hasOwnLease } = flags
  if (server !== undefined && isBootstrapUrl(server)) {
    if ([token, caHash, asServer, advertiseHost, extraArgument].some((given) => given !== undefined))
      throw new Error('a bootstrap URL is complete: remove --token, --ca-hash, --server and any further argument')
    rejectAgentFlags(flags)
    return joinWithBootstrapUrl(server, { name, configDir, start, leaseDuration, hasOwnLease }, session)
  }
  const { parseJoinCredentials, secretOf } = await import('../../lib/domain/join/credentials.ts')
  const invitation = parseJoinCredentials({ server, token, caHash, asServer, extraArgument })
  hideInProcessList([secretOf(invitation)])
  if (advertiseHost !== undefined && !invitation.asServer)
    throw new Error('--advertise-host is for servers; for a machine, run "flotilla install agent --address HOST"')
  const { installAgent, installServer, canInstallServices } = await import('./install.ts')
  const { join, serverStartCommand } = await import('../daemons/join/join.ts')
  const { print, signal } = session
  const starts = start && configDir === CONFIG_DIR && canInstallServices()
  const settings = new Map<string, string>()
  if (leaseDuration !== DEFAULT_LEASE_DURATION_MS) settings.set(LEASE_SETTING, `${leaseDuration / 1_000}s`)
  if (address !== undefined) settings.set('FLOTILLA_ADDRESS', address)
  if (starts && !invitation.asServer) return installAgent(settings, session, { invitation, name, labels, hasOwnLease })
  rejectAgentFlags(flags)
  const joined = await join(invitation, { name, configDir }, print, signal)
  const { kubeconfig } = joined
  if (!invitation.asServer) return print(`joined as ${joined.name}: ${kubeconfig}`)
  const { rejectDeadMembers } = await import('./dead-members.ts')
  await rejectDeadMembers(kubeconfig, advertiseHost, signal)
  await print(`admitted as a server for an hour: ${kubeconfig}`)
  if (!starts) return print(await serverStartCommand(kubeconfig, invitation.server, advertiseHost))
  if (advertiseHost !== undefined) settings.set('FLOTILLA_ADVERTISE_HOST', advertiseHost)
  const { setAsideRemovedData } = await import('../../api-server/managed-etcd/removal.ts')
  await setAsideRemovedData(DATA_DIR)
  await installServer(settings.set('FLOTILLA_STORE', 'etcd').set('FLOTILLA_JOIN', kubeconfig), session, { hasOwnLease })
}

function rejectAgentFlags({ address, label }: JoinFlags): void {
  if (address === undefined && label === undefined) return
  throw new Error('this command does not start the agent: pass --address and --label to "flotilla install agent"')
}
