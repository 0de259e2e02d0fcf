/** `flotilla bootstrap`, and `flotilla join` with a bootstrap URL. */

import { resolve } from 'node:path'
import { type Command, Option } from 'commander'
import { BOOTSTRAP_PORT, parseAddress, parseBootstrapUrl } from '../../../lib/domain/join/bootstrap-url.ts'
import { CONFIG_DIR, DATA_DIR } from '../../../lib/os/installation.ts'
import { hideInProcessList } from '../../../lib/os/process-list.ts'
import { type CommandContext, runLocalCommand, withExamples } from '../../cli/client/session.ts'
import type { Io } from '../../cli/terminal/io.ts'
import { configDirOption, dataDirOption } from '../../cli/terminal/options.ts'
import { isLeaseGiven, LEASE_SETTING, type LeaseDurationFlag, leaseDurationOption } from '../../daemons/flags.ts'
import { parseAdvertiseHost } from '../../daemons/server-flags.ts'

interface HostFlags extends LeaseDurationFlag {
  readonly name?: string | undefined
  readonly configDir: string
  readonly start: boolean
  readonly hasOwnLease: boolean
}

interface BootstrapFlags extends HostFlags {
  readonly address?: string
  readonly listen?: string
  readonly dataDir: string
}

/** EX_TEMPFAIL from sysexits.h, which makes the service manager retry. */
const TRY_AGAIN = 75

export function addBootstrapCommand(program: Command, io: Io): void {
  const command = program
    .command('bootstrap')
    .summary('form a fleet with the other hosts that have the same bootstrap URL')
    .description(
      'Finds the other hosts, elects the servers and joins the fleet, in the foreground. On a server it keeps running until the URL expires, to direct later hosts to the fleet. "flotilla join URL" and cloud-configs run it as a service.',
    )
    .argument('[url]', 'URL from "flotilla token create --bootstrap" (default: $FLOTILLA_BOOTSTRAP_URL)')
    .addOption(new Option('--name <name>', "the machine's name (default: the host name)").env('FLOTILLA_NAME'))
    .addOption(
      new Option('--address <host>', 'address at which the other hosts reach this one (default: detected)')
        .env('FLOTILLA_ADDRESS')
        .argParser(parseAdvertiseHost),
    )
    .addOption(
      new Option('--listen <host:port>', `address for the other hosts (default: port ${BOOTSTRAP_PORT} on all)`).env(
        'FLOTILLA_BOOTSTRAP_LISTEN',
      ),
    )
    .addOption(dataDirOption())
    .addOption(configDirOption())
    .addOption(leaseDurationOption('machine lease of the services that it starts; timeouts scale with it (2s to 5m)'))
    .option('--no-start', 'print the commands to run (by default, root on a systemd host installs the services)')
    .action((url: string | undefined, options: Omit<BootstrapFlags, 'hasOwnLease'>, self: Command) => {
      const flags = { ...options, hasOwnLease: isLeaseGiven(self) }
      return runLocalCommand(io, (session) => bootstrap(url ?? session.env.FLOTILLA_BOOTSTRAP_URL, flags, io, session))
    })
  withExamples(command, [
    "flotilla bootstrap 'flotilla://peers/10.0.0.1,10.0.0.2,10.0.0.3#bootstrap:3:…'",
    "flotilla bootstrap 'https://discovery.example.com/TOKEN#bootstrap:3:…' --address 10.0.0.1 --no-start",
  ])
}

async function bootstrap(text: string | undefined, flags: BootstrapFlags, io: Io, session: CommandContext) {
  if (!text) throw new Error('the bootstrap URL is missing: create one with "flotilla token create --bootstrap"')
  const url = parseBootstrapUrl(text)
  hideInProcessList([url.token.secret])
  const listen = flags.listen === undefined ? undefined : parseAddress(flags.listen)
  if (flags.listen !== undefined && listen === undefined)
    throw new Error(`--listen ${flags.listen}: expected HOST:PORT, such as 10.0.0.1:${BOOTSTRAP_PORT}`)
  const [{ runBootstrap }, { BootstrapFailedError }, { canInstallServices }] = await Promise.all([
    import('./run.ts'),
    import('./state.ts'),
    import('../install.ts'),
  ])
  const [dataDir, configDir] = [resolve(flags.dataDir), resolve(flags.configDir)]
  const installsServices = flags.start && dataDir === DATA_DIR && configDir === CONFIG_DIR && canInstallServices()
  const options = { ...flags, url, listen, dataDir, configDir, installsServices, settings: settingsOf(flags) }
  await runBootstrap(options, session).catch((error: Error) => {
    if (error instanceof BootstrapFailedError || session.signal.aborted) throw error
    session.note(`error: ${error.message}`)
    io.setExitCode(TRY_AGAIN)
  })
}

/** Without the setting, the services take the lease of the fleet that they join. */
function settingsOf({ leaseDuration, hasOwnLease }: HostFlags): Map<string, string> {
  return new Map(hasOwnLease ? [[LEASE_SETTING, `${leaseDuration / 1_000}s`]] : [])
}

/** Starts the service and waits until this host is a member. */
export async function joinWithBootstrapUrl(url: string, flags: HostFlags, session: CommandContext): Promise<void> {
  hideInProcessList([parseBootstrapUrl(url).token.secret])
  const [service, { canInstallServices }] = await Promise.all([import('./service.ts'), import('../install.ts')])
  if (!flags.start || flags.configDir !== CONFIG_DIR || !canInstallServices())
    throw new Error(
      'joining with a bootstrap URL installs a service, which requires root and systemd and excludes --no-start and --config-dir: otherwise run "flotilla bootstrap URL"',
    )
  if (await service.isMemberOfAnotherFleet(url))
    throw new Error('this host already belongs to a fleet: to leave it, run "apt purge flotilla" and install it again')
  if (await service.hasJoined(url))
    return session.print(
      'this host has already joined with this URL; to reinstall its services, see "flotilla install"',
    )
  await service.startBootstrap({ url, name: flags.name, settings: settingsOf(flags) }, session)
  session.note('if you interrupt this command, flotilla-bootstrap.service continues in the background')
  await service.waitForBootstrap(url, session, Number.POSITIVE_INFINITY)
}
