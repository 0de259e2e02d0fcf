/** Commands that run one of the fleet's components. */
import { type Command, InvalidArgumentError, Option } from 'commander'
import { CONFIG_DIR } from '../../lib/os/installation.ts'
import { dataDirOption } from '../cli/terminal/options.ts'
import type { AgentFlags } from './agent.ts'
import { backupOptions } from './backup-flags.ts'
import type { ControllersFlags } from './controllers.ts'
import type { DnsFlags } from './dns.ts'
import { etcdOptions, managedEtcdOptions } from './etcd-flags.ts'
import { kubeconfigOption, leaseDurationOption, logLevelOption } from './flags.ts'
import { oidcOptions } from './oidc-flags.ts'
import type { ServerFlags } from './server.ts'
import { allowedHostsOption, auditOptions, listenOptions } from './server-flags.ts'

export function addDaemonCommands(program: Command): void {
  addServer(program)
  addControllers(program)
  addAgent(program)
  addDns(program)
}

/** All server options except --data-dir. */
export const serverOptions = () => [
  new Option('--store <backend>', 'storage backend; memory does not persist')
    .env('FLOTILLA_STORE')
    .choices(['embedded', 'etcd', 'memory'])
    .default('embedded'),
  leaseDurationOption("the fleet's machine lease; timeouts scale with it (2s to 5m)"),
  logLevelOption(),
  new Option(
    '--secure-defaults',
    'a new fleet denies legacy clients and uses WireGuard and live-restore; an existing fleet is not changed',
  ).env('FLOTILLA_SECURE_DEFAULTS'),
  ...etcdOptions(),
  ...listenOptions(),
  ...oidcOptions(),
  ...auditOptions(),
  ...backupOptions(),
  ...managedEtcdOptions(),
]

function addServer(program: Command): void {
  const command = program
    .command('server')
    .summary('run the API server')
    .description('Runs the API server. Prints `ready: kubeconfig <path>` and writes the same files as `up`.')
    .addOption(dataDirOption())
  for (const option of serverOptions()) command.addOption(option)
  command
    .addHelpText(
      'after',
      '\nExamples:\n  $ flotilla server --listen 0.0.0.0:6443\n  $ flotilla server --data-dir /tmp/f --listen 127.0.0.1:0\n  $ flotilla server --backup-interval 1h --backup-dir /srv/backups\n  $ flotilla server --store etcd --etcd-endpoints http://127.0.0.1:2379\n  $ flotilla server --store etcd --cluster-init --listen 10.0.0.1:6443\n  $ flotilla server --store etcd --join admin.kubeconfig --listen 10.0.0.2:6443',
    )
    .action(async (flags: ServerFlags) => {
      const { server } = await import('./server.ts')
      await server(flags)
    })
}

function addControllers(program: Command): void {
  program
    .command('controllers')
    .summary('run the controllers')
    .description(
      'Runs the scheduler and the other controllers against an API server. Multiple replicas elect a leader.',
    )
    .addOption(kubeconfigOption().makeOptionMandatory())
    .addOption(dataDirOption())
    .addOption(leaseDurationOption("the fleet's machine lease; the leader lease and timeouts scale with it (2s to 5m)"))
    .addOption(logLevelOption())
    .option(
      '--metrics-listen <host:port>',
      'serve Prometheus metrics at /metrics, over plain HTTP without authentication (default: off)',
    )
    .addHelpText('after', '\nExample:\n  $ flotilla controllers --kubeconfig /etc/flotilla/controllers.kubeconfig')
    .action(async (flags: ControllersFlags) => {
      const { controllers } = await import('./controllers.ts')
      await controllers(flags)
    })
}

function parsePorts(text: string): number[] {
  const ports = text.split(',').flatMap((word) => (word.trim() === '' ? [] : Number(word)))
  if (ports.every((port) => Number.isInteger(port) && port > 0 && port <= 65_535)) return ports
  throw new InvalidArgumentError('Expected ports separated by commas, such as 4001,2379.')
}

function parseBoolean(text: string): boolean {
  if (!['true', 'false', ''].includes(text))
    throw new InvalidArgumentError('Expected true or false. Put a server address before this option.')
  return text === 'true'
}

/** All agent options except --kubeconfig and --data-dir. */
export const agentOptions = () => [
  new Option('--name <name>', "the machine's name (default: the host name)").env('FLOTILLA_NAME'),
  new Option('--driver <driver>', 'how units are run on this machine')
    .env('FLOTILLA_DRIVER')
    .choices(['auto', 'system', 'user', 'process'])
    .default('auto'),
  new Option('--listen <host:port>', 'address on which logs and exec are served to the API server')
    .env('FLOTILLA_LISTEN')
    .default('0.0.0.0:10250'),
  new Option(
    '--etcd-v2-listen <host:port>',
    'comma-separated addresses of the local etcd v2 proxy, open to all who can reach them; empty disables it',
  )
    .env('FLOTILLA_ETCD_V2_LISTEN')
    .default('127.0.0.1:4001'),
  new Option(
    '--etcd-v2-bridge-ports <ports>',
    'ports on which local "docker run" containers and opted-in pods reach etcd v2, such as 4001,2379; empty disables it (default: 4001 with --docker-overlay)',
  )
    .env('FLOTILLA_ETCD_V2_BRIDGE_PORTS')
    .argParser(parsePorts),
  new Option(
    '--docker-overlay [boolean]',
    'put "docker run" containers into the pod network; edits /etc/docker/daemon.json and restarts Docker once it runs no containers',
  )
    .env('FLOTILLA_DOCKER_OVERLAY')
    .argParser(parseBoolean)
    .preset('true'),
  new Option(
    '--fleet-socket <path>',
    'socket for fleetctl, see "flotilla fleet-socket"; empty disables it (default: /run/fleet.sock with the system driver)',
  ).env('FLOTILLA_FLEET_SOCKET'),
  allowedHostsOption(),
  new Option('--address <ip>', 'address at which others reach this machine (default: its first external address)').env(
    'FLOTILLA_ADDRESS',
  ),
  new Option('--manifests <dir>', 'directory of static Pods and Units, which run without an API server')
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
    .summary('run the node agent')
    .description(
      'Registers this host as a machine and runs the units and pods scheduled to it. They keep running when the agent stops.',
    )
    .addOption(kubeconfigOption().makeOptionMandatory())
    .addOption(new Option('--wait-for-kubeconfig', 'wait until "flotilla up" has written the kubeconfig').hideHelp())
    .addOption(dataDirOption())
  for (const option of agentOptions()) command.addOption(option)
  command
    .addHelpText('after', '\nExample:\n  $ flotilla agent --kubeconfig /etc/flotilla/kubeconfig')
    .action(async (flags: AgentFlags) => {
      const { agent } = await import('./agent.ts')
      await agent(flags)
    })
}

function addDns(program: Command): void {
  program
    .command('dns')
    .alias('names')
    .summary("run the DNS server for this machine's pods")
    .description(
      'Serves DNS on the machine-local address 10.96.0.53. Resolves Services, endpoints and machines from the records that the local agent last wrote, and forwards other queries to the servers in /etc/resolv.conf. The agent starts it if flotilla-names.service is installed.',
    )
    .addOption(dataDirOption())
    .addOption(logLevelOption())
    .addHelpText('after', '\nExample:\n  $ flotilla dns --data-dir /var/lib/flotilla')
    .action(async (flags: DnsFlags) => {
      const { runDns } = await import('./dns.ts')
      await runDns(flags)
    })
}
