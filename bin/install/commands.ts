/** `flotilla install` and `flotilla uninstall`. */

import { resolve } from 'node:path'
import type { Command, Option } from 'commander'
import { hideInProcessList } from '../../lib/os/process-list.ts'
import { runLocalCommand, withExamples } from '../cli/client/session.ts'
import { type Io, processIo } from '../cli/terminal/io.ts'
import { agentOptions, serverOptions } from '../daemons/commands.ts'
import { isRepeatable } from '../daemons/oidc-flags.ts'
import { parseHostList } from '../daemons/server-flags.ts'
import type { Settings } from './install.ts'
import { type Labels, labelOption } from './labels.ts'

export function addInstallCommands(program: Command, io: Io = processIo): void {
  const install = program.command('install').description('install Flotilla components as systemd services on this host')
  addInstallServer(install, io)
  addInstallAgent(install, io)
  withExamples(install.command('cloud-config'), ['flotilla install cloud-config'])
    .description("apply this machine's cloud-config at every boot")
    .action(() => runLocalCommand(io, async (session) => (await import('./install.ts')).installCloudConfig(session)))
  addUninstall(program, io)
}

function addUninstall(program: Command, io: Io): void {
  const command = program
    .command('uninstall')
    .description("remove the services and stop the fleet's units and pods on this host; keeps data and settings")
    .option('--force', 'proceed even if etcd loses its quorum without this server')
    .action(({ force = false }) =>
      runLocalCommand(io, async (session) => {
        const { uninstall } = await import('./uninstall.ts')
        io.setExitCode(await uninstall(session, force))
      }),
    )
  withExamples(command, [
    'flotilla uninstall',
    'flotilla uninstall --force      on each server, to give up the whole fleet',
  ])
}

function addInstallServer(install: Command, io: Io): void {
  const command = install
    .command('server')
    .summary('install the API server and the controllers')
    .description(
      'Enables and starts the API server and the controllers. Accepts the options of "flotilla server" and saves them in /etc/flotilla/server.env.',
    )
  const settings = recordSettings(command, serverOptions(), { listen: '0.0.0.0:6443', logLevel: 'info' })
  command.action(() =>
    runLocalCommand(io, async (session) => {
      const { BOOTSTRAP_SETTINGS, installServer } = await import('./install.ts')
      const isManagedEtcd = BOOTSTRAP_SETTINGS.some((name) => settings.has(name))
      await installServer(isManagedEtcd ? new Map([['FLOTILLA_STORE', 'etcd'], ...settings]) : settings, session)
    }),
  )
  withExamples(command, [
    'flotilla install server',
    'flotilla install server --cluster-init          with a managed etcd that other servers can join',
    'flotilla install server --advertise-host fleet.example.com',
    'flotilla install server --advertise-host 10.0.0.9     after this host got a new address',
    'flotilla install server --backup-dir /srv/backups --backup-interval 1h --backup-retention 48',
  ])
}

interface JoinOptions {
  readonly token?: string
  readonly caHash?: string
  readonly name?: string
  readonly label?: Labels
}

function addInstallAgent(install: Command, io: Io): void {
  const command = install
    .command('agent')
    .summary('install the node agent')
    .description(
      'Enables and starts the node agent. Given a server address and a token, joins that fleet first. Accepts the options of "flotilla agent" and saves them in /etc/flotilla/agent.env.',
    )
    .argument('[server]', 'server address, such as https://10.0.0.1:6443, or a URL from "token create --url"')
    .option('--token <token>', 'join token (ID.SECRET) from "flotilla token create"')
    .option('--ca-hash <hash>', "sha256:… hash of the fleet's CA, used to verify the server")
    .addOption(labelOption())
  const settings = recordSettings(command, agentOptions(), { driver: 'system', logLevel: 'info' })
  command.action((server: string | undefined, { token, caHash, name, label: labels }: JoinOptions) =>
    runLocalCommand(io, async (session) => {
      const { installAgent } = await import('./install.ts')
      if (server === undefined && token === undefined && caHash === undefined)
        return installAgent(settings, session, { labels })
      const { parseJoinCredentials, secretOf } = await import('../../lib/domain/join/credentials.ts')
      const invitation = parseJoinCredentials({ server, token, caHash })
      hideInProcessList([secretOf(invitation)])
      if (invitation.asServer)
        throw new Error('this URL is for joining a server, not a machine; run "flotilla join URL" instead')
      await installAgent(settings, session, { invitation, name, labels })
    }),
  )
  withExamples(command, [
    'flotilla install agent https://10.0.0.1:6443 --token abcdef.0123456789abcdef --ca-hash sha256:…',
    'flotilla install agent                          after "flotilla join"',
  ])
}

/** Adds options and records the given values by environment variable. `defaults` are the service's defaults. */
function recordSettings(
  command: Command,
  options: readonly Option[],
  defaults: Readonly<Record<string, string>>,
): Settings {
  const settings = new Map<string, string>()
  for (const option of options) {
    const { envVar } = option
    if (envVar === undefined) throw new Error(`${option.long} has no environment variable`)
    const byDefault = defaults[option.attributeName()]
    command.addOption(byDefault === undefined ? option : option.default(byDefault))
    command.on(`option:${option.name()}`, (text: string | null) => {
      const before = option.parseArg === parseHostList || isRepeatable(option) ? settings.get(envVar) : undefined
      const value = isPath(option, text) ? resolve(text) : (text ?? 'true')
      settings.set(envVar, before === undefined ? value : `${before},${value}`)
    })
  }
  return settings
}

/** Paths must be made absolute, because services run in another working directory. */
function isPath({ flags }: Option, text: string | null): text is string {
  return text !== null && text !== '' && text !== 'none' && /<(?:file|directory|kubeconfig)>/.test(flags)
}
