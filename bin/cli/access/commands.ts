/** Membership commands: join tokens, users, certificates, and adding and removing machines. */

import { type Command, Option } from 'commander'
import { isBootstrapUrl } from '../../../lib/join/bootstrap-url.ts'
import { hideInProcessList } from '../../../lib/os/process-list.ts'
import { DEFAULT_LEASE_DURATION_MS } from '../../../lib/time/timeouts.ts'
import {
  CONFIG_DIR,
  configDirOption,
  dataDirOption,
  type LeaseDurationFlag,
  leaseDurationOption,
} from '../../daemons/flags.ts'
import { parseAdvertiseHost, serviceCidrOption } from '../../daemons/server-flags.ts'
import { addBootstrapCommand, joinWithBootstrapUrl } from '../../install/bootstrap/commands.ts'
import { addMachineAddCommand } from '../../install/remote/commands.ts'
import { type CommandContext, runClient, runLocalCommand, withExamples, withKubeconfig } from '../client/session.ts'
import { type Io, processIo } from '../terminal/io.ts'

export function addMemberCommands(program: Command, io: Io = processIo): void {
  addToken(program, io)
  addJoin(program, io)
  addBootstrapCommand(program, io)
  addMachine(program, io)
  addUser(program, io)
  addCerts(program, io)
}

function addToken(program: Command, io: Io): void {
  const token = program.command('token').description('manage the tokens that hosts use to join the fleet')
  const create = withKubeconfig(token.command('create').description('create a token and print the join command'))
    .option(
      '--ttl <duration>',
      'lifetime of the token; 0 means it never expires; 24h by default with --bootstrap',
      '1h',
    )
    .option('--uses <count>', 'maximum number of hosts that can join with it (default: unlimited)')
    .option('--server', 'create a token for joining a server instead of a machine')
    .option('--url', 'print a single URL for "flotilla join URL" and cloud-configs')
    .option('--description <text>', 'purpose of the token')
    .addOption(
      new Option('--bootstrap', 'print a URL from which hosts form a new fleet; needs no server').conflicts([
        'uses',
        'server',
        'description',
      ]),
    )
    .option('--size <count>', 'with --bootstrap: the number of servers (default: 3)')
    .option('--peers <hosts>', 'with --bootstrap: comma-separated names or addresses of the future servers')
    .option('--discovery <url>', 'with --bootstrap: an etcd discovery URL, if the addresses are not known in advance')
    .addOption(
      serviceCidrOption('with --bootstrap: the Service IP range of the fleet (default: chosen by the first server)'),
    )
    .action((options, command: Command) => {
      if (!options.bootstrap) {
        const stray = ['size', 'peers', 'discovery', 'serviceCidr']
          .find((name) => options[name] !== undefined)
          ?.replace('Cidr', '-cidr')
        if (stray !== undefined) command.error(`error: --${stray} requires --bootstrap`)
        return runClient(io, options, async (session) => (await import('./tokens.ts')).createToken(session, options))
      }
      const ttl = command.getOptionValueSource('ttl') === 'default' ? undefined : options.ttl
      return runLocalCommand(io, async (session) =>
        (await import('./bootstrap-url.ts')).createBootstrapUrl({ ...options, ttl }, session),
      )
    })
  withExamples(create, [
    'flotilla token create',
    'flotilla token create --uses 3 --ttl 24h --description "rack 7"',
    'flotilla token create --server          for a second and third server',
    'flotilla token create --url             https://10.0.0.1:6443/#machine:…',
    'flotilla token create --bootstrap --size 3 --peers 10.0.0.1,10.0.0.2,10.0.0.3',
    'flotilla token create --bootstrap --size 3 --discovery https://discovery.example.com/TOKEN',
  ])
  withKubeconfig(token.command('list').description('list tokens, without their secrets')).action((options) =>
    runClient(io, options, async (session) => (await import('./tokens.ts')).listTokens(session)),
  )
  withKubeconfig(token.command('delete').description('revoke a token; machines that joined with it are unaffected'))
    .argument('<id>', 'ID of the token')
    .action((id, options) =>
      runClient(io, options, async (session) => (await import('./tokens.ts')).deleteToken(session, id)),
    )
}

function addUser(program: Command, io: Io): void {
  const user = program.command('user').description('manage users and their credentials')
  const create = withKubeconfig(user.command('create').description('create a user and print their kubeconfig'))
    .argument('<name>', 'letters, digits, and . _ @ + -')
    .requiredOption('--role <role>', 'a ClusterRole: view, edit, admin, cluster-admin, or one of your own')
    .action((name, options) =>
      runClient(io, options, async (session) => (await import('./users.ts')).createUser(session, name, options)),
    )
  withExamples(create, ['flotilla user create anna --role edit > anna.kubeconfig'])
  withKubeconfig(user.command('list').description('list users and their roles')).action((options) =>
    runClient(io, options, async (session) => (await import('./users.ts')).listUsers(session)),
  )
  withKubeconfig(user.command('remove').description("revoke a user's access"))
    .argument('<name>', 'user name')
    .action((name, options) =>
      runClient(io, options, async (session) => (await import('./users.ts')).removeUser(session, name)),
    )
}

function addCerts(program: Command, io: Io): void {
  program
    .command('certs')
    .description("list this host's certificates and their expiry dates")
    .addOption(dataDirOption())
    .addOption(configDirOption())
    .action((options) =>
      runLocalCommand(io, async ({ print }) => {
        const { certificateTable } = await import('./certificates.ts')
        await print((await certificateTable(options)).trimEnd())
      }),
    )
}

function addMachine(program: Command, io: Io): void {
  const machine = program.command('machine').description('add machines to the fleet and remove them')
  addMachineAddCommand(machine, io)
  const remove = withKubeconfig(
    machine.command('remove').description('drain a machine and revoke its credentials; rejoining requires a new token'),
  )
    .argument('<machine>', 'machine name')
    .option('--timeout <duration>', 'how long to wait for the drain; 0 means no limit', '5m')
    .option('--move-volumes', 'first move its volumes and unit state to other machines; --timeout does not limit this')
    .option('--force', 'skip the drain, for a machine that is permanently gone')
    .action((name, options) =>
      runClient(io, options, async (session) =>
        (await import('../machines/drain.ts')).removeMachine(session, name, options),
      ),
    )
  withExamples(remove, [
    'flotilla machine remove m1',
    'flotilla machine remove m1 --move-volumes',
    'flotilla machine remove m1 --force',
  ])
}

function addJoin(program: Command, io: Io): void {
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
      '--advertise-host <host>',
      'for a server: host at which the others reach it (default: its address on the route to them)',
      parseAdvertiseHost,
    )
    .addOption(configDirOption())
    .addOption(
      leaseDurationOption(
        'machine lease for this command and the service it starts; timeouts scale with it (2s to 5m)',
      ),
    )
    .option('--no-start', 'only fetch credentials (by default, root on a systemd host also starts the service)')
    .allowExcessArguments()
    .action((server, options, { args }) =>
      runLocalCommand(io, async (session) => {
        const url = server === '-' ? (await (await import('node:stream/consumers')).text(io.stdin)).trim() : server
        await joinFleet([url, ...args.slice(1)], options, session)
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
  readonly advertiseHost?: string
  readonly configDir: string
  readonly start: boolean
}

async function joinFleet(
  [server, extraArgument]: readonly (string | undefined)[],
  { token, caHash, server: asServer, name, advertiseHost, configDir, start, leaseDuration }: JoinFlags,
  session: CommandContext,
): Promise<void> {
  if (server !== undefined && isBootstrapUrl(server)) {
    if ([token, caHash, asServer, advertiseHost, extraArgument].some((given) => given !== undefined))
      throw new Error('a bootstrap URL is complete: remove --token, --ca-hash, --server and any further argument')
    return joinWithBootstrapUrl(server, { name, configDir, start, leaseDuration }, session)
  }
  const { parseJoinCredentials, secretOf } = await import('../../../lib/join/credentials.ts')
  const invitation = parseJoinCredentials({ server, token, caHash, asServer, extraArgument })
  hideInProcessList([secretOf(invitation)])
  if (advertiseHost !== undefined && !invitation.asServer)
    throw new Error('--advertise-host is for servers; for a machine, run "flotilla install agent --address HOST"')
  const { installAgent, installServer, canInstallServices } = await import('../../install/install.ts')
  const { join, serverStartCommand } = await import('../../daemons/join/join.ts')
  const { print, signal } = session
  const starts = start && configDir === CONFIG_DIR && canInstallServices()
  const settings = new Map<string, string>()
  if (leaseDuration !== DEFAULT_LEASE_DURATION_MS) settings.set('FLOTILLA_LEASE_DURATION', `${leaseDuration / 1_000}s`)
  if (starts && !invitation.asServer) return installAgent(settings, session, { invitation, name })
  const joined = await join(invitation, { name, configDir }, print, signal)
  const { kubeconfig } = joined
  if (!invitation.asServer) return print(`joined as ${joined.name}: ${kubeconfig}`)
  await print(`admitted as a server for an hour: ${kubeconfig}`)
  if (!starts) return print(await serverStartCommand(kubeconfig, invitation.server, advertiseHost))
  if (advertiseHost !== undefined) settings.set('FLOTILLA_ADVERTISE_HOST', advertiseHost)
  await installServer(settings.set('FLOTILLA_STORE', 'etcd').set('FLOTILLA_JOIN', kubeconfig), session)
}
