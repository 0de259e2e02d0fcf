/** Who belongs to the fleet: how hosts join it, and how machines leave it. */
import type { Command } from 'commander'
import { DEFAULT_LEASE_DURATION_MS } from '../../lib/timeouts.ts'
import { type Io, processIo } from '../client/io.ts'
import { runClient, runWork, type Surroundings, withExamples, withKubeconfig } from '../client/session.ts'
import { CONFIG_DIR, configDirOption, dataDirOption, type LeaseDurationFlag, leaseDurationOption } from '../flags.ts'
import { hideInProcessList } from '../process-list.ts'

export function addMemberCommands(program: Command, io: Io = processIo): void {
  addToken(program, io)
  addJoin(program, io)
  addMachine(program, io)
  addUser(program, io)
  addCerts(program, io)
}

function addToken(program: Command, io: Io): void {
  const token = program.command('token').description('tokens with which other hosts join the fleet')
  const create = withKubeconfig(token.command('create').description('print the line that makes another host join'))
    .option('--ttl <duration>', 'how long it counts; 0 is for ever', '1h')
    .option('--uses <count>', 'how many hosts may join with it; any number unless given')
    .option('--server', 'the host becomes one more server, not a machine')
    .option('--url', 'print one URL that says it all, for "flotilla join URL" and for cloud-configs')
    .option('--description <text>', 'what it is for')
    .action((options) =>
      runClient(io, options, async (session) => (await import('../client/tokens.ts')).createToken(session, options)),
    )
  withExamples(create, [
    'flotilla token create',
    'flotilla token create --uses 3 --ttl 24h --description "rack 7"',
    'flotilla token create --server          for a second and third server',
    'flotilla token create --url             https://10.0.0.1:6443/#machine:…',
  ])
  withKubeconfig(token.command('list').description('the tokens that there are, without their secrets')).action(
    (options) => runClient(io, options, async (session) => (await import('../client/tokens.ts')).listTokens(session)),
  )
  withKubeconfig(token.command('delete').description('end a token; machines that joined with it stay'))
    .argument('<id>', 'ID of the token')
    .action((id, options) =>
      runClient(io, options, async (session) => (await import('../client/tokens.ts')).deleteToken(session, id)),
    )
}

function addUser(program: Command, io: Io): void {
  const user = program.command('user').description('people with an access of their own')
  const create = withKubeconfig(user.command('create').description('print a kubeconfig for somebody'))
    .argument('<name>', 'letters, digits, and . _ @ + -')
    .requiredOption('--role <role>', 'a ClusterRole: view, edit, admin, cluster-admin, or one of your own')
    .action((name, options) =>
      runClient(io, options, async (session) =>
        (await import('../client/users.ts')).createUser(session, name, options),
      ),
    )
  withExamples(create, ['flotilla user create anna --role edit > anna.kubeconfig'])
  withKubeconfig(user.command('list').description('who has an access of their own, and their roles')).action(
    (options) => runClient(io, options, async (session) => (await import('../client/users.ts')).listUsers(session)),
  )
  withKubeconfig(user.command('remove').description("take somebody's access back"))
    .argument('<name>', 'NAME of the user')
    .action((name, options) =>
      runClient(io, options, async (session) => (await import('../client/users.ts')).removeUser(session, name)),
    )
}

function addCerts(program: Command, io: Io): void {
  program
    .command('certs')
    .description('the certificates that lie on this host, and when each ends')
    .addOption(dataDirOption())
    .addOption(configDirOption())
    .action((options) =>
      runWork(io, async ({ say }) => {
        const { certificateTable } = await import('../certificates.ts')
        await say((await certificateTable(options)).trimEnd())
      }),
    )
}

function addMachine(program: Command, io: Io): void {
  const machine = program.command('machine').description('machines of the fleet, by name')
  const remove = withKubeconfig(
    machine
      .command('remove')
      .description('drain a machine and take its rights; it can come back only with a new token'),
  )
    .argument('<machine>', 'NAME of the machine')
    .option('--timeout <duration>', 'how long the drain may take; 0 is for ever', '5m')
    .option('--force', 'without a drain: for a machine that is gone for good')
    .action((name, options) =>
      runClient(io, options, async (session) =>
        (await import('../client/drain.ts')).removeMachine(session, name, options),
      ),
    )
  withExamples(remove, ['flotilla machine remove m1', 'flotilla machine remove m1 --force'])
}

function addJoin(program: Command, io: Io): void {
  const command = program
    .command('join')
    .description('make this host a member of a fleet; "flotilla token create" prints the whole line')
    .argument('[server]', 'address of a server, such as https://10.0.0.1:6443, or the URL of "token create --url"')
    .option('--token <token>', 'ID.SECRET')
    .option('--ca-hash <hash>', "sha256:… of the fleet's authority, by which the server is known")
    .option('--server', 'become one more server; the line of a token made with --server says so')
    .option('--name <name>', "the machine's name (default: the host name)")
    .addOption(configDirOption())
    .addOption(
      leaseDurationOption('for this command and the service that it starts; timeouts scale with it (2s to 5m)'),
    )
    .option('--no-start', 'fetch the credentials alone; else root also starts the service, where systemd runs the host')
    .allowExcessArguments()
    .action((server, options, { args }) =>
      runWork(io, (session) => joinFleet([server, ...args.slice(1)], options, session)),
    )
  withExamples(command, [
    'flotilla join https://10.0.0.1:6443 --token abcdef.0123456789abcdef --ca-hash sha256:…',
    "flotilla join 'https://10.0.0.1:6443/#machine:abcdef.0123456789abcdef:sha256:…'",
    'flotilla join https://10.0.0.1:6443 --token … --ca-hash … --name web-1',
    'flotilla join https://10.0.0.1:6443 --token … --ca-hash … --server',
  ])
}

interface JoinFlags extends LeaseDurationFlag {
  readonly token?: string
  readonly caHash?: string
  readonly server?: true
  readonly name?: string
  readonly configDir: string
  readonly start: boolean
}

async function joinFleet(
  [server, stray]: readonly (string | undefined)[],
  { token, caHash, server: asServer, name, configDir, start, leaseDuration }: JoinFlags,
  session: Surroundings,
): Promise<void> {
  const { readInvitation, secretOf } = await import('../invitation.ts')
  const invitation = readInvitation({ server, token, caHash, asServer, stray })
  hideInProcessList([secretOf(invitation)])
  const { installAgent, installServer, isHost } = await import('../install.ts')
  const { join, nextForServer } = await import('../join.ts')
  const { say, signal } = session
  const starts = start && configDir === CONFIG_DIR && isHost()
  const settings = new Map<string, string>()
  if (leaseDuration !== DEFAULT_LEASE_DURATION_MS) settings.set('FLOTILLA_LEASE_DURATION', `${leaseDuration / 1_000}s`)
  if (starts && !invitation.asServer) return installAgent(settings, session, { invitation, name })
  const joined = await join(invitation, { name, configDir }, say, signal)
  const { kubeconfig } = joined
  if (!invitation.asServer) return say(`joined as ${joined.name}: ${kubeconfig}`)
  await say(`admitted as a server for an hour: ${kubeconfig}`)
  if (!starts) return say(nextForServer(kubeconfig))
  await installServer(settings.set('FLOTILLA_STORE', 'etcd').set('FLOTILLA_JOIN', kubeconfig), session)
}
