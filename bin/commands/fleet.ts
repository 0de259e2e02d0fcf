/** The processes of a fleet: all of them on one box (`up`), or each by itself. */
import { availableParallelism } from 'node:os'
import { type Command, InvalidArgumentError, Option } from 'commander'
import type { AgentFlags } from '../agent.ts'
import type { ControllersFlags } from '../controllers.ts'
import { etcdOptions, ownEtcdOptions } from '../etcd-flags.ts'
import { CONFIG_DIR, dataDirOption, kubeconfigOption, leaseDurationOption, logLevelOption } from '../flags.ts'
import type { NamesFlags } from '../names.ts'
import { oidcOptions } from '../oidc-flags.ts'
import type { ServerFlags } from '../server.ts'
import { allowedHostsOption, auditOptions, listenOptions } from '../server-flags.ts'
import type { UpFlags } from '../up/up.ts'

export function addFleetCommands(program: Command): void {
  addUp(program)
  addDown(program)
  addServer(program)
  addControllers(program)
  addAgent(program)
  addNames(program)
}

function addUp(program: Command): void {
  const command = program
    .command('up')
    .summary('API server, controllers and machines on this one box, until Ctrl-C')
    .description(
      'Brings up a whole fleet on this box: the API server on its embedded store, the controllers, and isolated machines, each with a real systemd. Prints `ready: kubeconfig <path>` when it may be used.',
    )
    .option('--machines <n>', 'how many isolated machines (default 3 as root with systemd installed)', parseCount)
    .option('--here', 'make this host itself a machine too')
    .addOption(controllersOption())
    .addOption(dataDirOption())
    .addOption(
      leaseDurationOption(
        'how long a machine may be silent before its units are moved; timeouts scale with it (2s to 5m)',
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
  $ flotilla up --machines 5                      five
  $ flotilla up --here                            units run on this host as well
  $ flotilla up --machines 0 --listen 127.0.0.1:0 --data-dir /tmp/f    the control plane alone, beside another`,
    )
    .action(async (flags: UpFlags) => {
      const { up } = await import('../up/up.ts')
      await up(flags)
    })
}

/** With fewer processors a second process would only cost memory. */
const PROCESSORS_FOR_APART = 4

const controllersOption = () =>
  new Option('--controllers <where>', 'inside the process of the API server, or apart in one of their own')
    .env('FLOTILLA_CONTROLLERS')
    .choices(['inside', 'apart'])
    .default(
      availableParallelism() < PROCESSORS_FOR_APART ? 'inside' : 'apart',
      `apart from ${PROCESSORS_FOR_APART} processors on`,
    )

function parseCount(text: string): number {
  const count = Number(text)
  if (!Number.isInteger(count) || count < 0 || count > 50)
    throw new InvalidArgumentError('a whole number from 0 to 50.')
  return count
}

function addDown(program: Command): void {
  program
    .command('down')
    .summary('remove what a crashed up left behind')
    .description(
      'Removes processes, mounts, namespaces, cgroups and interfaces that a crashed `up` left behind. Data stays. Safe to call twice.',
    )
    .addOption(dataDirOption())
    .addHelpText('after', '\nExamples:\n  $ flotilla down\n  $ flotilla down --data-dir /tmp/f')
    .action(async ({ dataDir }: { dataDir: string }) => {
      const { down } = await import('../up/down.ts')
      await down(dataDir)
    })
}

/** All but where its data lies. */
export const serverOptions = () => [
  new Option('--store <backend>', 'where objects are kept; memory forgets them')
    .env('FLOTILLA_STORE')
    .choices(['embedded', 'etcd', 'memory'])
    .default('embedded'),
  leaseDurationOption("the fleet's machine lease; timeouts scale with it (2s to 5m)"),
  logLevelOption(),
  ...etcdOptions(),
  ...listenOptions(),
  ...oidcOptions(),
  ...auditOptions(),
  ...ownEtcdOptions(),
]

function addServer(program: Command): void {
  const command = program
    .command('server')
    .summary('the API server alone')
    .description('Runs the API server. Prints `ready: kubeconfig <path>` and writes the same files as `up`.')
    .addOption(dataDirOption())
  for (const option of serverOptions()) command.addOption(option)
  command
    .addHelpText(
      'after',
      '\nExamples:\n  $ flotilla server --listen 0.0.0.0:6443\n  $ flotilla server --data-dir /tmp/f --listen 127.0.0.1:0\n  $ flotilla server --store etcd --etcd-endpoints http://127.0.0.1:2379\n  $ flotilla server --store etcd --cluster-init --listen 10.0.0.1:6443\n  $ flotilla server --store etcd --join admin.kubeconfig --listen 10.0.0.2:6443',
    )
    .action(async (flags: ServerFlags) => {
      const { server } = await import('../server.ts')
      await server(flags)
    })
}

function addControllers(program: Command): void {
  program
    .command('controllers')
    .summary('the controllers alone')
    .description('Runs the scheduler and the other controllers against an API server. Several may run; one leads.')
    .addOption(kubeconfigOption().makeOptionMandatory())
    .addOption(dataDirOption())
    .addOption(leaseDurationOption("the fleet's machine lease; the leader lease and timeouts scale with it (2s to 5m)"))
    .addOption(logLevelOption())
    .addHelpText('after', '\nExample:\n  $ flotilla controllers --kubeconfig /etc/flotilla/controllers.kubeconfig')
    .action(async (flags: ControllersFlags) => {
      const { controllers } = await import('../controllers.ts')
      await controllers(flags)
    })
}

/** All but its credentials and where its data lies. */
export const agentOptions = () => [
  new Option('--name <name>', "the machine's name (default: the host name)").env('FLOTILLA_NAME'),
  new Option('--driver <driver>', 'what runs units here')
    .env('FLOTILLA_DRIVER')
    .choices(['auto', 'system', 'user', 'process'])
    .default('auto'),
  new Option('--listen <host:port>', 'where logs and commands are served to the API server')
    .env('FLOTILLA_LISTEN')
    .default('0.0.0.0:10250'),
  new Option(
    '--etcd-v2-listen <host:port>',
    "etcd v2 for this machine's own programs, several with commas (the container bridge's address, say); empty: none",
  )
    .env('FLOTILLA_ETCD_V2_LISTEN')
    .default('127.0.0.1:4001'),
  allowedHostsOption(),
  new Option('--address <ip>', 'where others reach this machine (default: its first outside address)').env(
    'FLOTILLA_ADDRESS',
  ),
  new Option('--manifests <dir>', 'Pods and Units in files that this machine runs without any server')
    .env('FLOTILLA_MANIFESTS')
    .default(`${CONFIG_DIR}/manifests`),
  new Option(
    '--allowed-unsafe-sysctls <list>',
    'sysctls that pods may set in addition to the safe ones, separated by commas; a trailing * matches a prefix',
  ).env('FLOTILLA_ALLOWED_UNSAFE_SYSCTLS'),
  new Option(
    '--eviction-hard <thresholds>',
    'when pods are evicted, such as memory.available<500Mi,nodefs.available<10%',
  ).env('FLOTILLA_EVICTION_HARD'),
  leaseDurationOption(
    'how long this machine may be silent before its units are moved; timeouts scale with it (2s to 5m)',
  ),
  logLevelOption(),
]

function addAgent(program: Command): void {
  const command = program
    .command('agent')
    .summary('the agent of this machine')
    .description(
      'Makes this host a machine of the fleet: registers it, runs the units placed on it. Units keep running when it stops.',
    )
    .addOption(kubeconfigOption().makeOptionMandatory())
    .addOption(dataDirOption())
  for (const option of agentOptions()) command.addOption(option)
  command
    .addHelpText('after', '\nExample:\n  $ flotilla agent --kubeconfig /etc/flotilla/kubeconfig')
    .action(async (flags: AgentFlags) => {
      const { agent } = await import('../agent.ts')
      await agent(flags)
    })
}

function addNames(program: Command): void {
  program
    .command('names')
    .summary("resolves names for this machine's pods")
    .description(
      'Answers DNS at 10.96.0.53, an address that each machine has for itself: names of Services, their endpoints and machines, by what the agent of this machine has written last. The name servers of /etc/resolv.conf are asked for all others. Where systemd has flotilla-names.service the agent starts it.',
    )
    .addOption(dataDirOption())
    .addOption(logLevelOption())
    .addHelpText('after', '\nExample:\n  $ flotilla names --data-dir /var/lib/flotilla')
    .action(async (flags: NamesFlags) => {
      const { names } = await import('../names.ts')
      await names(flags)
    })
}
