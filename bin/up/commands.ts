/** `flotilla up` and `flotilla down`. */
import { availableParallelism } from 'node:os'
import { type Command, InvalidArgumentError, Option } from 'commander'
import { dataDirOption } from '../cli/terminal/options.ts'
import { leaseDurationOption, logLevelOption } from '../daemons/flags.ts'
import { oidcOptions } from '../daemons/oidc-flags.ts'
import { auditOptions, listenOptions } from '../daemons/server-flags.ts'
import type { UpFlags } from './running.ts'

export function addUpCommands(program: Command): void {
  addUp(program)
  addDown(program)
}

function addUp(program: Command): void {
  const command = program
    .command('up')
    .summary('run a complete fleet on this host until Ctrl-C')
    .description(
      'Runs a complete fleet on this host: the API server with its store, the controllers, and isolated machines that each run systemd. Prints `ready: kubeconfig <path>` when the fleet is ready.',
    )
    .option(
      '--machines <n>',
      'number of isolated machines (default: 3 if run as root with systemd installed)',
      parseCount,
    )
    .option('--here', 'also register this host as a machine')
    .addOption(storeOption())
    .addOption(controllersOption())
    .addOption(dataDirOption())
    .addOption(
      leaseDurationOption(
        "time without a heartbeat before a machine's units are moved; timeouts scale with it (2s to 5m)",
      ),
    )
    .addOption(logLevelOption())
  for (const option of [...listenOptions(), ...oidcOptions(), ...auditOptions()]) command.addOption(option)
  command
    .addHelpText(
      'after',
      `
Examples:
  $ flotilla up                                   three machines
  $ flotilla up --machines 5                      five machines
  $ flotilla up --here                            also run units on this host
  $ flotilla up --machines 0 --listen 127.0.0.1:0 --data-dir /tmp/f    a second control plane, without machines`,
    )
    .action(async (flags: UpFlags) => {
      const { up } = await import('./up.ts')
      await up(flags)
    })
}

function storeOption(): Option {
  return new Option('--store <backend>', 'storage backend; etcd starts a managed etcd, as on an installed server')
    .choices(['embedded', 'etcd'])
    .default('embedded')
}

/** With fewer cores, a second process only costs memory. */
const MIN_CORES_FOR_SEPARATE_PROCESS = 4

/** `inside` and `apart` are the values of release 0.2.0. */
const CONTROLLER_MODES: ReadonlyMap<string, string> = new Map([
  ['in-process', 'in-process'],
  ['inside', 'in-process'],
  ['separate', 'separate'],
  ['apart', 'separate'],
])

function parseControllerMode(text: string): string {
  const mode = CONTROLLER_MODES.get(text)
  if (mode === undefined) throw new InvalidArgumentError('expected in-process or separate')
  return mode
}

const controllersOption = () =>
  new Option('--controllers <mode>', 'run the controllers "in-process" with the API server, or in a "separate" process')
    .env('FLOTILLA_CONTROLLERS')
    .argParser(parseControllerMode)
    .default(
      availableParallelism() < MIN_CORES_FOR_SEPARATE_PROCESS ? 'in-process' : 'separate',
      `separate with ${MIN_CORES_FOR_SEPARATE_PROCESS} or more cores`,
    )

function parseCount(text: string): number {
  const count = Number(text)
  if (!Number.isInteger(count) || count < 0 || count > 50)
    throw new InvalidArgumentError('Expected a whole number from 0 to 50.')
  return count
}

function addDown(program: Command): void {
  program
    .command('down')
    .summary('clean up after a crashed "flotilla up"')
    .description(
      'Removes the processes, mounts, namespaces, cgroups and interfaces that a crashed `up` left behind. Keeps the data. Safe to repeat.',
    )
    .addOption(dataDirOption())
    .addHelpText('after', '\nExamples:\n  $ flotilla down\n  $ flotilla down --data-dir /tmp/f')
    .action(async ({ dataDir }: { dataDir: string }) => {
      const { down } = await import('./down.ts')
      await down(dataDir)
    })
}
